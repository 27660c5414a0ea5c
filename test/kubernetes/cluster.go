package kubernetes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/goccy/go-yaml"
	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/agent/engine/kubernetes/apiserver"
	"github.com/weir-ml/weir/internal/test/hang"
)

// Machine is a Kubernetes node.
type Machine struct {
	Name   string
	CPU    string // such as "8"; default 8
	Memory string // such as "16Gi"; default 16Gi
	GPUs   int
	Labels map[string]string
}

// Config describes a test cluster.
type Config struct {
	// Machines defaults to a single node named machine1.
	Machines []Machine
	// Images are the images that pods can use. Pulling any other image fails.
	Images map[string]Image
}

// Cluster is a Kubernetes cluster that is shut down when its test ends.
type Cluster struct {
	// Client has cluster-admin permissions.
	Client *apiserver.Client
	// Kubeconfig is the path of a kubeconfig file for the cluster.
	Kubeconfig string
	// Binary is the path of the weir binary.
	Binary string

	t       testing.TB
	kubelet *kubelet
	kinds   map[string]kind // by version and kind
}

// Start starts Kubernetes, or skips the test if that is not possible. Only one test per test binary can call it.
func Start(t testing.TB, config Config) *Cluster {
	t.Helper()
	if reason := skipReason(); reason != "" {
		t.Skip("SKIPPED: " + reason)
	}
	if os.Getenv(insideVariable) == "" {
		t.Fatal("the TestMain of this package has to call kubernetes.Main")
	}
	if err := setUpNamespaces(); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	ctx, cancel := context.WithTimeoutCause(t.Context(), hang.Timeout, errors.New("kubernetes did not start in time"))
	defer cancel()
	client, end, err := startAll(ctx, dir)
	t.Cleanup(end)
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{Client: client, Kubeconfig: filepath.Join(dir, "kubeconfig"), Binary: os.Getenv(binaryVariable), t: t, kinds: make(map[string]kind)}
	if len(config.Machines) == 0 {
		config.Machines = []Machine{{Name: "machine1"}}
	}
	for _, m := range config.Machines {
		if err := c.addMachine(ctx, m); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.addStorage(ctx); err != nil {
		t.Fatal(err)
	}
	if err := retry(ctx, func() error { return client.Get(ctx, "/api/v1/namespaces/default/serviceaccounts/default", nil, nil) }); err != nil {
		t.Fatal(err)
	}
	if c.kubelet, err = newKubelet(client, dir, config.Images, t.Logf); err != nil {
		t.Fatal(err)
	}
	// Let the test's processes resolve pod and service names as pods do.
	if err := unix.Mount(c.kubelet.hosts(), "/etc/hosts", "", unix.MS_BIND, ""); err != nil {
		t.Fatal(err)
	}
	runCtx, stop := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() { c.kubelet.run(runCtx) })
	t.Cleanup(func() { stop(); done.Wait() })
	return c
}

// For returns a copy of c that reports to a subtest.
func (c *Cluster) For(t testing.TB) *Cluster {
	part := *c
	part.t = t
	return &part
}

func (c *Cluster) addMachine(ctx context.Context, m Machine) error {
	labels := map[string]string{"kubernetes.io/hostname": m.Name, "kubernetes.io/os": "linux", "kubernetes.io/arch": "amd64"}
	maps.Copy(labels, m.Labels)
	path := "/api/v1/nodes"
	node := map[string]any{"apiVersion": "v1", "kind": "Node", "metadata": map[string]any{"name": m.Name, "labels": labels}}
	if err := c.Client.Create(ctx, path, node, nil); err != nil {
		return err
	}
	path += "/" + m.Name
	resources := map[string]string{"cpu": cmp.Or(m.CPU, "8"), "memory": cmp.Or(m.Memory, "16Gi"), "pods": "110", "nvidia.com/gpu": fmt.Sprint(m.GPUs)}
	if err := c.Client.Merge(ctx, path+"/status", map[string]any{"status": map[string]any{
		"capacity": resources, "allocatable": resources,
		"conditions": []map[string]any{{"type": "Ready", "status": "True", "reason": "KubeletReady"}},
	}}); err != nil {
		return err
	}
	return c.Client.Merge(ctx, path, map[string]any{"spec": map[string]any{"taints": nil}}) // remove the not-ready taint of new nodes
}

// addStorage creates the default storage class, whose volumes are local directories.
func (c *Cluster) addStorage(ctx context.Context) error {
	return c.Client.Create(ctx, "/apis/storage.k8s.io/v1/storageclasses", map[string]any{
		"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": provisioner,
		"metadata": map[string]any{"name": "standard", "annotations": map[string]string{"storageclass.kubernetes.io/is-default-class": "true"}},
	}, nil)
}

// kind is the API discovery entry of a resource type.
type kind struct {
	Name       string `json:"name"`
	Kind       string `json:"kind"`
	Namespaced bool   `json:"namespaced"`
}

// Path returns the API path of an object, derived from its apiVersion, kind and metadata.
func (c *Cluster) Path(object map[string]any) string {
	c.t.Helper()
	version, _ := object["apiVersion"].(string)
	name, _ := object["kind"].(string)
	metadata, _ := object["metadata"].(map[string]any)
	prefix := "/apis/" + version
	if !strings.Contains(version, "/") {
		prefix = "/api/" + version
	}
	if _, ok := c.kinds[version+" "+name]; !ok {
		var list struct{ Resources []kind }
		if err := c.Client.Get(c.t.Context(), prefix, nil, &list); err != nil {
			c.t.Fatalf("%s %s: %v", version, name, err)
		}
		for _, k := range list.Resources {
			if !strings.Contains(k.Name, "/") {
				c.kinds[version+" "+k.Kind] = k
			}
		}
	}
	k, ok := c.kinds[version+" "+name]
	if !ok {
		c.t.Fatalf("unknown kind %s in API version %s", name, version)
	}
	if k.Namespaced {
		namespace, _ := metadata["namespace"].(string)
		prefix += "/namespaces/" + cmp.Or(namespace, "default")
	}
	return fmt.Sprintf("%s/%s/%v", prefix, k.Name, metadata["name"])
}

// Read parses the objects in a multi-document YAML file.
func Read(t testing.TB, content []byte) []map[string]any {
	t.Helper()
	var objects []map[string]any
	for document := range strings.SplitSeq("\n"+string(content), "\n---") { // the YAML decoder would stop at a comment-only document
		var object map[string]any
		if err := yaml.Unmarshal([]byte(document), &object); err != nil {
			t.Fatal(err)
		}
		if object != nil {
			objects = append(objects, object)
		}
	}
	return objects
}

// Apply creates or updates objects like `kubectl apply --server-side --validate=strict`.
func (c *Cluster) Apply(objects ...map[string]any) {
	c.t.Helper()
	for _, object := range objects {
		if err := c.Client.Apply(c.t.Context(), c.Path(object), "test", object); err != nil {
			encoded, _ := json.Marshal(object)
			c.t.Fatalf("%v\n%s", err, encoded)
		}
	}
}

// Pods returns the pods in all namespaces that match a label selector, such as "app=weir".
func (c *Cluster) Pods(labels string) []Pod {
	c.t.Helper()
	var list struct{ Items []Pod }
	if err := c.Client.Get(c.t.Context(), "/api/v1/pods", map[string][]string{"labelSelector": {labels}}, &list); err != nil {
		c.t.Fatal(err)
	}
	return list.Items
}

// Await polls until a condition holds. On timeout, it fails the test with the status and logs of all pods.
func (c *Cluster) Await(description string, condition func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(hang.Timeout); !condition(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.t.Fatalf("%s: not within %v\n%s", description, hang.Timeout, c.Describe())
		}
	}
}

// Describe returns the status and the log tail of every pod.
func (c *Cluster) Describe() string {
	var text strings.Builder
	for _, pod := range c.Pods("") {
		status, _ := json.Marshal(pod.Status)
		fmt.Fprintf(&text, "pod %s/%s: %s\n%s\n", pod.Metadata.Namespace, pod.Metadata.Name, status, c.Log(pod.Metadata.Name))
	}
	return text.String()
}

// Log returns the log tails of a pod's containers, even if the pod has been deleted.
func (c *Cluster) Log(pod string) string {
	var text strings.Builder
	files, _ := filepath.Glob(filepath.Join(c.kubelet.dir, "logs", "*_"+pod+"_*.log"))
	for _, file := range files {
		content, _ := os.ReadFile(file)
		content = content[max(0, len(content)-8000):]
		fmt.Fprintf(&text, "--- %s\n%s", filepath.Base(file), content)
	}
	return text.String()
}

// Delete force-deletes a pod, which simulates the loss of its node.
func (c *Cluster) Delete(pod Pod) {
	c.t.Helper()
	path := "/api/v1/namespaces/" + pod.Metadata.Namespace + "/pods/" + pod.Metadata.Name
	if err := c.Client.Delete(c.t.Context(), path, map[string]any{"gracePeriodSeconds": 0}); err != nil {
		c.t.Fatal(err)
	}
}

func (c *Cluster) command(ctx context.Context, environment, arguments []string) *exec.Cmd {
	command := exec.CommandContext(ctx, c.Binary, arguments...)
	command.Env = append(os.Environ(), environment...)
	return command
}

// Run runs weir outside the pods and returns its combined output.
func (c *Cluster) Run(environment []string, arguments ...string) (string, error) {
	output, err := c.command(c.t.Context(), environment, arguments).CombinedOutput()
	return string(output), err
}

// Runner returns a function that runs weir and fails the test on error.
func (c *Cluster) Runner(environment []string) func(arguments ...string) string {
	return func(arguments ...string) string {
		c.t.Helper()
		output, err := c.Run(environment, arguments...)
		if err != nil {
			c.t.Fatalf("weir %s: %v\n%s\n%s", strings.Join(arguments, " "), err, output, c.Describe())
		}
		return output
	}
}

// Background runs weir until the test ends.
func (c *Cluster) Background(environment []string, arguments ...string) {
	c.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	command := c.command(ctx, environment, arguments)
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) }
	command.WaitDelay = 10 * time.Second
	if err := command.Start(); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		cancel()
		_ = command.Wait() // terminated by cancel
	})
}
