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

// kubelet stands in for those of all machines.
type kubelet struct {
	client *apiserver.Client
	folder string
	images map[string]Image
	logf   func(string, ...any)
	logger *slog.Logger
	living sync.WaitGroup

	mu       sync.Mutex          // guards the fields below
	pods     map[string]*sandbox // by uid
	seen     map[string]Pod
	services map[string]Service
	names    string // what the file of names holds
	number   int
}

func newKubelet(client *apiserver.Client, folder string, images map[string]Image, logf func(string, ...any)) (*kubelet, error) {
	k := &kubelet{client: client, folder: folder, images: images, logf: logf, logger: slog.New(slog.DiscardHandler), pods: make(map[string]*sandbox)}
	for _, part := range []string{"logs", "pods", "claims"} {
		if err := os.Mkdir(filepath.Join(folder, part), 0o755); err != nil {
			return nil, err
		}
	}
	return k, os.WriteFile(k.hosts(), []byte(names(nil, nil)), 0o644)
}

// hosts is the file by which pods find each other.
func (k *kubelet) hosts() string { return filepath.Join(k.folder, "hosts") }

func (k *kubelet) run(ctx context.Context) {
	var following sync.WaitGroup
	following.Go(func() {
		apiserver.Follow(ctx, k.client, "/api/v1/pods", nil, k.logger, func(pods map[string]Pod) { k.follow(ctx, pods) })
	})
	following.Go(func() {
		apiserver.Follow(ctx, k.client, "/api/v1/services", nil, k.logger, func(services map[string]Service) {
			k.mu.Lock()
			defer k.mu.Unlock()
			k.services = services
			k.writeNames()
		})
	})
	following.Go(func() {
		apiserver.Follow(ctx, k.client, "/api/v1/persistentvolumeclaims", nil, k.logger, func(claims map[string]Claim) { k.provide(ctx, claims) })
	})
	following.Wait()
	k.mu.Lock()
	for _, s := range k.pods {
		s.end(0)
	}
	k.mu.Unlock()
	k.living.Wait()
}

// writeNames keeps the file of names current. Containers see this very file, so it cannot be replaced. It is never cut short either: a process
// that reads it empty finds no name, and Go remembers that for seconds. The caller holds k.mu.
func (k *kubelet) writeNames() {
	text := names(k.seen, k.services)
	text += strings.Repeat("\n", max(0, len(k.names)-len(text)))
	if text == k.names {
		return
	}
	file, err := os.OpenFile(k.hosts(), os.O_WRONLY, 0)
	if err == nil {
		_, err = file.WriteString(text)
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		k.logf("write the names of pods: %v", err)
		return
	}
	k.names = text
}

// follow starts the pods that the scheduler has placed, and ends those that shall go.
func (k *kubelet) follow(ctx context.Context, pods map[string]Pod) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.seen = pods
	k.writeNames()
	for uid, pod := range pods {
		s := k.pods[uid]
		if s == nil && pod.Spec.NodeName != "" {
			k.number++
			s = newSandbox(k, k.number, pod)
			k.pods[uid] = s
			k.living.Go(func() { s.run(ctx) })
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
			s.end(0)
			delete(k.pods, uid)
		}
	}
}

// fail ends a pod for a reason of the machine.
func (k *kubelet) fail(pod Pod, reason, message string) {
	k.mu.Lock()
	s := k.pods[pod.Metadata.UID]
	k.mu.Unlock()
	if s != nil {
		s.fail(reason, message)
	}
}

// provisioner is whom the storage class names.
const provisioner = "test/folder"

// provide makes a folder for each claim that has none.
func (k *kubelet) provide(ctx context.Context, claims map[string]Claim) {
	for _, claim := range claims {
		if claim.Spec.VolumeName != "" {
			continue
		}
		err := k.client.Create(ctx, "/api/v1/persistentvolumes", map[string]any{
			"apiVersion": "v1", "kind": "PersistentVolume", "metadata": map[string]any{"name": "claim-" + claim.Metadata.UID},
			"spec": map[string]any{
				"capacity": claim.Spec.Resources.Requests, "accessModes": claim.Spec.AccessModes, "storageClassName": claim.Spec.StorageClassName,
				"persistentVolumeReclaimPolicy": "Retain", "hostPath": map[string]any{"path": k.claimed(claim.Metadata.Namespace, claim.Metadata.Name)},
				"claimRef": map[string]any{
					"apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": claim.Metadata.Namespace, "name": claim.Metadata.Name, "uid": claim.Metadata.UID,
				},
			},
		}, nil)
		if err != nil && !apiserver.Refused(err, http.StatusConflict) && !errors.Is(err, context.Canceled) {
			k.logf("no folder for the claim %s: %v", claim.Metadata.Name, err)
		}
	}
}

// SharedClaim is the name of claims that have one folder in all namespaces, as those for a folder of a file server do.
const SharedClaim = "shared"

func (k *kubelet) claimed(namespace, name string) string {
	if name == SharedClaim {
		namespace = "all"
	}
	return filepath.Join(k.folder, "claims", namespace+"_"+name)
}
