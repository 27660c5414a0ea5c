package kubernetes

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/weir-ml/weir/agent/engine/kubernetes/apiserver"
)

// kubelet is a fake kubelet for all nodes.
type kubelet struct {
	client  *apiserver.Client
	dir     string
	images  map[string]Image
	logf    func(string, ...any)
	logger  *slog.Logger
	running sync.WaitGroup

	mu           sync.Mutex          // guards the fields below
	pods         map[string]*sandbox // by uid
	seen         map[string]Pod
	services     map[string]Service
	hostsContent string // current content of the hosts file
	numStarted   int
}

func newKubelet(client *apiserver.Client, dir string, images map[string]Image, logf func(string, ...any)) (*kubelet, error) {
	k := &kubelet{client: client, dir: dir, images: images, logf: logf, logger: slog.New(slog.DiscardHandler), pods: make(map[string]*sandbox)}
	for _, part := range []string{"logs", "pods", "claims"} {
		if err := os.Mkdir(filepath.Join(dir, part), 0o755); err != nil {
			return nil, err
		}
	}
	return k, os.WriteFile(k.hosts(), []byte(renderHosts(nil, nil)), 0o644)
}

// hosts returns the path of the hosts file that all pods share.
func (k *kubelet) hosts() string { return filepath.Join(k.dir, "hosts") }

func (k *kubelet) run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() {
		apiserver.ListAndWatch(ctx, k.client, "/api/v1/pods", nil, k.logger, func(pods map[string]Pod) { k.syncPods(ctx, pods) })
	})
	wg.Go(func() {
		apiserver.ListAndWatch(ctx, k.client, "/api/v1/services", nil, k.logger, func(services map[string]Service) {
			k.mu.Lock()
			defer k.mu.Unlock()
			k.services = services
			k.writeHosts()
		})
	})
	wg.Go(func() {
		apiserver.ListAndWatch(ctx, k.client, "/api/v1/persistentvolumeclaims", nil, k.logger, func(claims map[string]Claim) { k.provision(ctx, claims) })
	})
	wg.Wait()
	k.mu.Lock()
	for _, s := range k.pods {
		s.terminate(0)
	}
	k.mu.Unlock()
	k.running.Wait()
}

// writeHosts updates the hosts file in place, because containers bind-mount it. It pads the file instead of truncating
// it: Go's resolver would cache an empty read for seconds. The caller holds k.mu.
func (k *kubelet) writeHosts() {
	text := renderHosts(k.seen, k.services)
	text += strings.Repeat("\n", max(0, len(k.hostsContent)-len(text)))
	if text == k.hostsContent {
		return
	}
	file, err := os.OpenFile(k.hosts(), os.O_WRONLY, 0)
	if err == nil {
		_, err = file.WriteString(text)
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		k.logf("write the hosts file: %v", err)
		return
	}
	k.hostsContent = text
}

// syncPods starts newly scheduled pods and stops deleted ones.
func (k *kubelet) syncPods(ctx context.Context, pods map[string]Pod) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.seen = pods
	k.writeHosts()
	for uid, pod := range pods {
		s := k.pods[uid]
		if s == nil && pod.Spec.NodeName != "" {
			k.numStarted++
			s = newSandbox(k, k.numStarted, pod)
			k.pods[uid] = s
			k.running.Go(func() { s.run(ctx) })
		}
		if s != nil && pod.Metadata.DeletionTimestamp != nil {
			grace := 30
			if pod.Metadata.DeletionGrace != nil {
				grace = *pod.Metadata.DeletionGrace
			}
			s.delete(time.Duration(grace) * time.Second)
		}
	}
	for uid, s := range maps.Clone(k.pods) {
		if _, ok := pods[uid]; !ok {
			s.terminate(0)
			delete(k.pods, uid)
		}
	}
}

// provisioner is the provisioner name in the storage class.
const provisioner = "test/folder"

// provision creates a directory-backed volume for each unbound claim.
func (k *kubelet) provision(ctx context.Context, claims map[string]Claim) {
	for _, claim := range claims {
		if claim.Spec.VolumeName != "" {
			continue
		}
		err := k.client.Create(ctx, "/api/v1/persistentvolumes", map[string]any{
			"apiVersion": "v1", "kind": "PersistentVolume", "metadata": map[string]any{"name": "claim-" + claim.Metadata.UID},
			"spec": map[string]any{
				"capacity": claim.Spec.Resources.Requests, "accessModes": claim.Spec.AccessModes, "storageClassName": claim.Spec.StorageClassName,
				"persistentVolumeReclaimPolicy": "Retain", "hostPath": map[string]any{"path": k.claimDir(claim.Metadata.Namespace, claim.Metadata.Name)},
				"claimRef": map[string]any{
					"apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": claim.Metadata.Namespace,
					"name": claim.Metadata.Name, "uid": claim.Metadata.UID,
				},
			},
		}, nil)
		if err != nil && !apiserver.HasStatus(err, http.StatusConflict) && !errors.Is(err, context.Canceled) {
			k.logf("provision a volume for claim %s: %v", claim.Metadata.Name, err)
		}
	}
}

// SharedClaim is the name of claims that map to the same directory in all namespaces, like a network file share.
const SharedClaim = "shared"

func (k *kubelet) claimDir(namespace, name string) string {
	if name == SharedClaim {
		namespace = "all"
	}
	return filepath.Join(k.dir, "claims", namespace+"_"+name)
}
