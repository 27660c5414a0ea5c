//go:build linux

package kubernetes

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/hang"
)

// The images that every cluster has.
const (
	// WeirImage has only the binary under test.
	WeirImage = "local.test/weir:new"
	// ShellImage has BusyBox.
	ShellImage = "local.test/shell:1"
)

// The S3 server, and the key of its admin. node/s3.json has a second key, for pod templates.
const (
	S3Endpoint = "http://" + nodeIP + ":8333"
	AccessKey  = "WEIRTESTKEY"
	SecretKey  = "the-stores-secret-key"
)

// Cluster is the Kubernetes cluster of the test binary, as one test sees it. Tests must not run in parallel.
type Cluster struct {
	// Dir is the working directory of scripts. It has links to the directories "deploy" and "examples" of the repository.
	Dir string
	// Environment has the variables that are added for scripts, as NAME=VALUE.
	Environment []string

	t testing.TB
}

var startOnce = sync.OnceValue(func() error {
	ctx, cancel := context.WithTimeoutCause(context.Background(), hang.Timeout, errors.New("the node did not start in time"))
	defer cancel()
	return startNode(ctx, os.TempDir())
})

// weirPath is the entry point of Weir's images.
const weirPath = "/usr/bin/weir"

// Start returns a cluster without Weir, with an empty bucket and unused volumes for three coordinators. It skips the
// test if Kubernetes cannot run here. Scripts find the bucket's URL in $STORAGE and its key in the usual variables.
func Start(t testing.TB) *Cluster {
	t.Helper()
	if reason := skipReason(); reason != "" {
		t.Skip("SKIPPED: " + reason)
	}
	if os.Getenv(insideVariable) == "" {
		t.Fatal("the TestMain of this package has to call kubernetes.Main")
	}
	if err := startOnce(); err != nil {
		t.Fatal(err)
	}
	root, err := filepath.Abs("../..")
	c := &Cluster{Dir: t.TempDir(), t: t}
	for name, target := range map[string]string{"deploy": root + "/deploy", "examples": root + "/examples", "weir": os.Getenv(binaryVariable)} {
		err = errors.Join(err, os.Symlink(target, filepath.Join(c.Dir, name)))
	}
	if err != nil {
		t.Fatal(err)
	}
	c.Environment = []string{
		"PATH=" + c.Dir + ":" + os.Getenv("PATH"), "HOME=" + c.Dir, "AWS_ACCESS_KEY_ID=" + AccessKey, "AWS_SECRET_ACCESS_KEY=" + SecretKey,
	}
	c.Sh(`kubectl delete namespace weir weir-tasks --ignore-not-found
		kubectl delete clusterrole,clusterrolebinding weir-engine --ignore-not-found`)
	c.AddVolumes()
	c.Environment = append(c.Environment, "STORAGE="+c.NewBucket())
	return c
}

// For returns a copy of c that reports to a subtest.
func (c *Cluster) For(t testing.TB) *Cluster {
	part := *c
	part.t = t
	return &part
}

// NewBucket creates a bucket and returns its URL.
func (c *Cluster) NewBucket() string {
	c.t.Helper()
	name := strings.ToLower(rand.Text())
	c.Await(CurlS3 + " -X PUT " + S3Endpoint + "/" + name)
	return "s3://" + name + "?endpoint=" + S3Endpoint + "&use_path_style=true&region=any"
}

// CurlS3 starts a command line that sends a signed request to the S3 server.
const CurlS3 = "curl -fsS --aws-sigv4 aws:amz:any:s3 -u " + AccessKey + ":" + SecretKey + " -H x-amz-content-sha256:UNSIGNED-PAYLOAD"

// AddVolumes creates three empty persistent volumes of the default storage class.
func (c *Cluster) AddVolumes() {
	c.t.Helper()
	for range 3 {
		dir, err := os.MkdirTemp("", "volume-")
		if err != nil {
			c.t.Fatal(err)
		}
		c.Apply(fmt.Sprintf(`
apiVersion: v1
kind: PersistentVolume
metadata: {name: %s}
spec:
  storageClassName: local
  capacity: {storage: 10Gi}
  accessModes: [ReadWriteOnce]
  local: {path: %s}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}`, filepath.Base(dir), dir))
	}
}

// AddImage loads an image that has BusyBox and the given files.
func (c *Cluster) AddImage(name string, files ...File) {
	c.t.Helper()
	c.addImage(name, nil, files...)
}

// AddWeirImage loads an image of a weir binary and a shell, like one to which an operator has added an interpreter.
func (c *Cluster) AddWeirImage(name, binary string) {
	c.t.Helper()
	c.addImage(name, []string{weirPath}, File{Source: binary, Target: weirPath})
}

func (c *Cluster) addImage(name string, entrypoint []string, files ...File) {
	c.t.Helper()
	for _, n := range nodes {
		if err := n.importImage(c.t.Context(), name, entrypoint, append(busybox(), files...)...); err != nil {
			c.t.Fatal(err)
		}
	}
}

// Write creates a file in c.Dir.
func (c *Cluster) Write(name, content string) {
	c.t.Helper()
	path := filepath.Join(c.Dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)); err != nil {
		c.t.Fatal(err)
	}
}

// Apply creates or updates the objects in a YAML document.
func (c *Cluster) Apply(objects string) {
	c.t.Helper()
	c.Write("objects.yaml", objects)
	c.Sh("kubectl apply --server-side --force-conflicts -f objects.yaml")
}

// Try runs a Bash script on the first node, where the cluster's DNS names resolve, and returns its trimmed standard output.
// The error includes all output.
func (c *Cluster) Try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), hang.Timeout)
	defer cancel()
	command := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", script)
	var stderr bytes.Buffer
	command.Dir, command.Env, command.Stderr = c.Dir, append(os.Environ(), c.Environment...), &stderr
	command.WaitDelay = time.Second
	output, err := command.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", script, err, output, &stderr)
	}
	return strings.TrimSpace(string(output)), err
}

// Sh is like Try, but fails the test on an error.
func (c *Cluster) Sh(script string) string {
	c.t.Helper()
	output, err := c.Try(script)
	if err != nil {
		c.t.Fatalf("%v\n%s", err, c.Describe())
	}
	return output
}

// Await runs a script until it succeeds, and returns its output.
func (c *Cluster) Await(script string) (output string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), hang.Timeout)
	defer cancel()
	if err := retry(ctx, func() (err error) {
		output, err = c.Try(script)
		return err
	}); err != nil {
		c.t.Fatalf("%v\n%s", err, c.Describe())
	}
	return output
}

// Describe returns the state of all pods, the warnings about them and the ends of their logs.
func (c *Cluster) Describe() string {
	output, err := c.Try(`kubectl get pods -A -o wide
		kubectl get events -A --field-selector type=Warning | tail -n 20
		shopt -s nullglob
		for log in "$TMPDIR"/{.,node2}/log/pods/*/*/*.log; do echo "== $log"; { grep -v ' SDK ' "$log" || true; } | tail -n 15 | cut -c 32-400; done`)
	if err != nil {
		return err.Error()
	}
	return output
}
