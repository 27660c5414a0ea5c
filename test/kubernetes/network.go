package kubernetes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// gateway is the bridge address, at which pods reach the API server.
const gateway = "10.244.0.1"

// runIP runs each command with ip(8).
func runIP(commands ...string) error {
	for _, command := range commands {
		if output, err := exec.Command("ip", strings.Fields(command)...).CombinedOutput(); err != nil {
			return fmt.Errorf("ip %s: %w: %s", command, err, output)
		}
	}
	return nil
}

// connect creates a pod's network namespace and returns its name and IP address.
func connect(index int) (name, address string, err error) {
	name, address = fmt.Sprintf("p%d", index), fmt.Sprintf("10.244.%d.%d", 1+index/250, 1+index%250)
	return name, address, runIP(
		"netns add "+name,
		"link add v"+name+" type veth peer name eth0 netns "+name,
		"link set v"+name+" master weir0 up",
		"-n "+name+" addr add "+address+"/16 dev eth0",
		"-n "+name+" link set eth0 up",
		"-n "+name+" link set lo up",
		"-n "+name+" route add default via "+gateway,
	)
}

func disconnect(name string) { _ = runIP("netns del " + name) } // otherwise removed when the test ends

// startIn starts a process in the named network namespace.
func startIn(name string, command *exec.Cmd) error {
	started := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with this goroutine
		handle, err := os.Open(filepath.Join("/run/netns", name))
		if err == nil {
			err = unix.Setns(int(handle.Fd()), unix.CLONE_NEWNET)
			handle.Close()
		}
		if err == nil {
			err = command.Start()
		}
		started <- err
	}()
	return <-started
}

// renderHosts returns the content of the hosts file that resolves pod and service names.
func renderHosts(pods map[string]Pod, services map[string]Service) string {
	var lines []string
	add := func(address, namespace, name string) {
		if address == "" {
			return
		}
		qualified := name + "." + namespace
		lines = append(lines, strings.Join([]string{address, qualified + ".svc.cluster.local", qualified + ".svc", qualified, name}, " "))
	}
	for _, pod := range pods {
		if pod.isTerminal() {
			continue
		}
		address := pod.Status.PodIP
		if pod.Spec.Subdomain != "" {
			add(address, pod.Metadata.Namespace, pod.Spec.Hostname+"."+pod.Spec.Subdomain)
		}
		for _, service := range services {
			if service.selects(pod) && (pod.Ready() || service.Spec.PublishNotReadyAddresses) {
				add(address, pod.Metadata.Namespace, service.Metadata.Name)
			}
		}
	}
	slices.Sort(lines)
	return "127.0.0.1 localhost\n" + strings.Join(lines, "\n") + "\n"
}
