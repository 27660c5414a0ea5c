//go:build linux

package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/weir-ml/weir/internal/test/hang"
)

// AddNode makes "node2" available until the test ends. It has a kubelet, containerd and kube-proxy in its own network
// namespace. It gets the images that are added later, and shares the persistent volumes, as with network storage.
func (c *Cluster) AddNode() {
	c.t.Helper()
	if err := startSecondOnce(); err != nil {
		c.t.Fatal(err)
	}
	c.Sh("kubectl uncordon node2")
	c.t.Cleanup(func() {
		if output, err := exec.Command("sh", "-c", reconnect+"; kubectl cordon node2 && kubectl uncordon node1").CombinedOutput(); err != nil {
			c.t.Errorf("%v: %s", err, output)
		}
	})
}

// Disconnect drops all packets between the nodes, without an error for their senders. The pods of node2 keep running.
func (c *Cluster) Disconnect() {
	c.t.Helper()
	c.Sh(`nft -f - <<< 'table ip cable {
		chain in { type filter hook prerouting priority raw; iifname eth0 drop; }
		chain out { type filter hook postrouting priority filter; oifname eth0 drop; }
	}'`)
}

const reconnect = "nft delete table ip cable"

// Reconnect undoes Disconnect, and waits until node2 is ready.
func (c *Cluster) Reconnect() {
	c.t.Helper()
	c.Sh(reconnect)
	c.Await("kubectl wait --for condition=Ready node/node2")
}

// PauseKubelet stops the kubelet of a node until resume is called or the test ends. Its pods and their network keep running.
func (c *Cluster) PauseKubelet(name string) (resume func()) {
	c.t.Helper()
	kubelet := nodes[slices.IndexFunc(nodes, func(n *node) bool { return n.name == name })].kubelet
	signal := func(s syscall.Signal) {
		if err := kubelet.Signal(s); err != nil {
			c.t.Error(err)
		}
	}
	signal(syscall.SIGSTOP)
	resume = func() { signal(syscall.SIGCONT) }
	c.t.Cleanup(resume)
	return resume
}

var startSecondOnce = sync.OnceValue(func() error {
	ctx, cancel := context.WithTimeoutCause(context.Background(), hang.Timeout, errors.New("the second node did not start in time"))
	defer cancel()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	namespaces := exec.Command("sleep", "infinity") // It dies with the test binary.
	namespaces.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWUTS}
	if err := namespaces.Start(); err != nil {
		return err
	}
	first := nodes[0]
	n := &node{name: "node2", ip: "10.70.0.2", pods: "10.72.2.0/24", dir: filepath.Join(first.dir, "node2"), programs: first.programs, abort: abort}
	n.err = errors.Join(os.Mkdir(n.dir, 0o755), n.writeConfiguration(), os.Symlink("../ca.crt", filepath.Join(n.dir, "ca.crt")))
	n.await(ctx, fmt.Sprint("ip link set eth1 netns ", namespaces.Process.Pid))
	n.await(ctx, "ip route add "+n.pods+" via "+n.ip)
	n.enter = fmt.Sprintf("nsenter --target %d --net --mount --uts env --chdir %s ", namespaces.Process.Pid, n.dir)
	n.await(ctx, "sh second.sh")
	n.startRuntime(ctx)
	n.join(ctx, "/node2")
	return n.err
})
