//go:build linux

package kubernetes

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/wait"
)

// Addresses in the first node's network namespace. The files in the directory "node" repeat them.
const (
	nodeIP       = "10.70.0.1"
	serviceRange = "10.71.0.0/16"
	apiServiceIP = "10.71.0.1"
	podRange     = "10.72.0.0/16"
)

// configuration holds the configuration files of the node's programs, in which $DIR, $PROGRAMS and $PODS are replaced.
//
//go:embed node
var configuration embed.FS

// node starts programs in a directory, and runs them until the test binary exits.
type node struct {
	name, ip      string
	pods          string // its part of podRange
	dir, programs string
	// enter precedes each command line, if the node has other namespaces than this process.
	enter string
	// kubelet is set once the node has joined.
	kubelet *os.Process
	// err is the first failure. After it, all methods do nothing.
	err error
	// abort ends the current wait, when a program has exited.
	abort context.CancelCauseFunc
}

// nodes are the nodes that have joined the cluster.
var nodes []*node

const client = " --kubeconfig kubeconfig "

// startNode starts Kubernetes and the S3 server, and points this process's environment at them.
func startNode(ctx context.Context, dir string) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	n := &node{name: "node1", ip: nodeIP, pods: "10.72.1.0/24", dir: dir, programs: os.Getenv(programsVariable), abort: abort}
	n.err = errors.Join(n.writeConfiguration(), writeKeys(dir), n.setEnvironment())
	if n.err == nil {
		n.err = errors.Join(mountAll(dir), unix.Sethostname([]byte(n.name)), os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0))
	}
	for _, command := range []string{
		"link set lo up", "link add eth0 type veth peer name eth1", "link set eth0 up", "link set eth1 up",
		"address add " + nodeIP + "/24 dev eth0", "route add " + serviceRange + " dev eth0",
	} {
		n.await(ctx, "ip "+command)
	}
	n.start("etcd --data-dir etcd/data")
	n.start(`kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address ` + nodeIP + ` --service-cluster-ip-range ` + serviceRange + `
		--tls-cert-file server.crt --tls-private-key-file server.key --token-auth-file tokens.csv --authorization-mode RBAC
		--service-account-issuer https://kubernetes.default.svc --service-account-key-file accounts.key
		--service-account-signing-key-file accounts.key --kubelet-preferred-address-types InternalIP`)
	n.start("unshare --mount sh s3.sh")
	n.startRuntime(ctx)
	n.await(ctx, "kubectl get --raw /readyz")
	n.start("kube-controller-manager" + client + "--leader-elect=false --secure-port 0 --service-account-private-key-file accounts.key --root-ca-file ca.crt")
	n.start("kube-scheduler" + client + "--leader-elect=false --secure-port 0")
	n.start("coredns -conf Corefile")
	n.await(ctx, "kubectl apply -f storageclass.yaml")
	n.join(ctx, "/")
	n.await(ctx, "kubectl get serviceaccount default")
	return n.err
}

// startRuntime starts containerd, with the images that every node has.
func (n *node) startRuntime(ctx context.Context) {
	n.start("containerd --config containerd.toml")
	n.await(ctx, "ctr version")
	if n.err == nil {
		n.err = errors.Join(
			n.importImage(ctx, "local.test/pause:1", []string{"/bin/sleep", "100d"}, busybox()...),
			n.importImage(ctx, WeirImage, []string{weirPath}, File{Source: os.Getenv(binaryVariable), Target: weirPath}),
			n.importImage(ctx, ShellImage, nil, busybox()...),
		)
	}
}

// join starts the kubelet, with its pods below a cgroup, and waits until the node is ready.
func (n *node) join(ctx context.Context, cgroup string) {
	n.kubelet = n.start("kubelet" + client + "--config kubelet.yaml --node-ip " + n.ip + " --cgroup-root " + cgroup)
	n.start("kube-proxy" + client + "--proxy-mode nftables --cluster-cidr " + podRange +
		" --oom-score-adj 0 --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0")
	n.await(ctx, "kubectl wait --for condition=Ready node/"+n.name)
	nodes = append(nodes, n)
}

func (n *node) writeConfiguration() error {
	files, err := configuration.ReadDir("node")
	for _, file := range files {
		content, readErr := configuration.ReadFile("node/" + file.Name())
		text := strings.NewReplacer("$DIR", n.dir, "$PROGRAMS", n.programs, "$PODS", n.pods).Replace(string(content))
		err = errors.Join(err, readErr, os.WriteFile(filepath.Join(n.dir, file.Name()), []byte(text), 0o644))
	}
	for _, name := range []string{"lib", "log", "s3"} {
		err = errors.Join(err, os.Mkdir(filepath.Join(n.dir, name), 0o755))
	}
	return err
}

func (n *node) setEnvironment() error {
	err := errors.Join(
		os.Setenv("PATH", fmt.Sprintf("%[1]s/bin:%[1]s/debian/usr/bin:%[1]s/debian/usr/sbin:%s", n.programs, os.Getenv("PATH"))),
		os.Setenv("KUBECONFIG", filepath.Join(n.dir, "kubeconfig")),
		os.Setenv("AWS_EC2_METADATA_DISABLED", "true"),
	)
	for _, name := range []string{"HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"} {
		err = errors.Join(err, os.Unsetenv(name))
	}
	return err
}

func (n *node) command(ctx context.Context, line string) *exec.Cmd {
	words := strings.Fields(n.enter + line)
	command := exec.CommandContext(ctx, words[0], words[1:]...)
	command.Dir = n.dir
	command.Env = append(os.Environ(), "HOME="+n.dir)
	return command
}

// start starts a program, with its output in the directory "log". It returns nil after a failure.
func (n *node) start(line string) *os.Process {
	if n.err != nil {
		return nil
	}
	program := strings.Fields(line)[0]
	command := n.command(context.Background(), line)
	log, err := os.Create(filepath.Join(n.dir, "log", program+".log"))
	n.err = err
	if err != nil {
		return nil
	}
	defer log.Close()
	command.Stdout, command.Stderr = log, log
	if n.err = command.Start(); n.err != nil {
		return nil
	}
	go func() { // exits with the program
		err := command.Wait()
		output, _ := os.ReadFile(log.Name()) // The exit is reported even without it.
		n.abort(fmt.Errorf("%s exited: %w\n%s", program, err, output[max(len(output)-2000, 0):]))
	}()
	return command.Process
}

// await runs a program until it succeeds.
func (n *node) await(ctx context.Context, line string) {
	if n.err != nil {
		return
	}
	n.err = retry(ctx, func() error {
		if output, err := n.command(ctx, line).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", line, err, output)
		}
		return nil
	})
}

// pollInterval is the delay between attempts. Most of them start a process, which competes with the node for CPU time.
const pollInterval = 300 * time.Millisecond

// retry calls attempt until it succeeds or ctx is done.
func retry(ctx context.Context, attempt func() error) error {
	for {
		err := attempt()
		if err == nil {
			return nil
		}
		if !wait.Sleep(ctx, pollInterval) {
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}
