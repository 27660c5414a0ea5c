//go:build linux

package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// programsVariable names the directory that the script "install" fills.
	programsVariable = "WEIR_TEST_KUBERNETES"
	insideVariable   = "WEIR_TEST_INSIDE"
	// binaryVariable names a prebuilt, static weir binary.
	binaryVariable = "WEIR_TEST_BINARY"

	cgroupRoot = "/sys/fs/cgroup"
)

// hierarchies are the cgroup v1 hierarchies that the kubelet and runc use.
var hierarchies = []string{"cpu", "cpuacct", "cpuset", "memory", "devices", "freezer", "blkio", "pids", "systemd"}

// skipReason returns why Kubernetes cannot run here, or "" if it can.
func skipReason() string {
	if os.Getenv(programsVariable) == "" || os.Getenv(binaryVariable) == "" {
		return "the programs are not installed; run make test-kubernetes"
	}
	if os.Getuid() != 0 {
		return "a kubelet needs root"
	}
	for _, program := range []string{"ip", "nft", "curl", "openssl", "unshare", "nsenter"} {
		if _, err := exec.LookPath(program); err != nil {
			return err.Error()
		}
	}
	for _, name := range hierarchies {
		if info, err := os.Lstat(filepath.Join(cgroupRoot, name)); err != nil || !info.IsDir() {
			return "the node needs a separate cgroup v1 hierarchy for " + name
		}
	}
	return ""
}

// Main runs a package's tests in new namespaces. It returns the exit code for TestMain.
func Main(m *testing.M) int {
	if skipReason() != "" || os.Getenv(insideVariable) != "" {
		return m.Run()
	}
	code, err := runInNamespaces()
	if err != nil {
		fmt.Fprintln(os.Stderr, "test/kubernetes:", err)
		return 1
	}
	return code
}

// runInNamespaces re-executes the test binary in new namespaces. It is PID 1 there, so all its descendants die with it.
func runInNamespaces() (code int, err error) {
	dir, err := os.MkdirTemp("", "test-kubernetes-") // It also names cgroups, and an agent removes unlocked ones named weir-*.
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	groups, err := createCgroups(filepath.Base(dir))
	defer removeCgroups(groups)
	if err != nil {
		return 0, err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	child := exec.CommandContext(ctx, "/proc/self/exe", os.Args[1:]...)
	child.Env = append(os.Environ(), insideVariable+"=1", "TMPDIR="+dir)
	child.Stdin = os.Stdin
	child.Stdout = os.Stdout
	child.Stderr = os.Stderr
	child.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS | unix.CLONE_NEWCGROUP,
		Pdeathsig:  syscall.SIGKILL,
	}
	// The root of a cgroup namespace is the cgroup of its creator.
	if err := errors.Join(joinCgroups(groups, "."), child.Start(), joinCgroups(groups, "..")); err != nil {
		return 0, err
	}
	err = child.Wait()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok && failed.ExitCode() > 0 {
		return failed.ExitCode(), nil
	}
	return 0, err
}

// createCgroups creates a cgroup in each hierarchy. They are below those of this process, whose limits thus still apply.
func createCgroups(name string) (groups []string, err error) {
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(own)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // id, hierarchy, path
		hierarchy := strings.TrimPrefix(fields[1], "name=")
		if !slices.Contains(hierarchies, hierarchy) {
			continue
		}
		group := filepath.Join(cgroupRoot, hierarchy, fields[2], name)
		if err := os.Mkdir(group, 0o755); err != nil {
			return groups, err
		}
		groups = append(groups, group)
		if err := configureCgroup(hierarchy, group); err != nil {
			return groups, err
		}
	}
	return groups, nil
}

// cpuShares gives the cluster the weight of 16 processes. With the default, it would get as much of a busy machine as one of them.
const cpuShares = 16 * 1024

func configureCgroup(hierarchy, group string) error {
	switch hierarchy {
	case "cpu":
		return os.WriteFile(filepath.Join(group, "cpu.shares"), []byte(strconv.Itoa(cpuShares)), 0)
	case "cpuset":
		for _, file := range []string{"cpuset.cpus", "cpuset.mems"} { // They start empty, which admits no process.
			content, err := os.ReadFile(filepath.Join(filepath.Dir(group), file))
			if err := errors.Join(err, os.WriteFile(filepath.Join(group, file), content, 0)); err != nil {
				return err
			}
		}
	}
	return nil
}

// joinCgroups moves this process to a path that is relative to each group.
func joinCgroups(groups []string, relative string) (err error) {
	for _, group := range groups {
		err = errors.Join(err, os.WriteFile(filepath.Join(group, relative, "cgroup.procs"), []byte(strconv.Itoa(os.Getpid())), 0))
	}
	return err
}

// removeCgroups removes groups and their descendants, which stay busy for a moment after their processes have exited.
func removeCgroups(groups []string) {
	var dirs []string
	for _, group := range groups {
		_ = filepath.WalkDir(group, func(path string, entry fs.DirEntry, _ error) error { // The callback returns no error.
			if entry != nil && entry.IsDir() {
				dirs = append(dirs, path)
			}
			return nil
		})
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	for _, dir := range slices.Backward(dirs) {
		if err := retry(ctx, func() error { return os.Remove(dir) }); err != nil {
			fmt.Fprintln(os.Stderr, "test/kubernetes:", err)
		}
	}
}

// mount is a call of mount(2).
type mount struct {
	source, target, kind string
	flags                uintptr
	options              string
}

// mountAll gives the node its own view of everything that a kubelet writes to. The sources of binds are in dir.
func mountAll(dir string) error {
	mounts := []mount{
		{target: "/", flags: unix.MS_REC | unix.MS_PRIVATE},
		{source: "proc", target: "/proc", kind: "proc"},
		{source: "/proc/sys", target: "/proc/sys", flags: unix.MS_BIND},
		{source: "/proc/sys/net", target: "/proc/sys/net", flags: unix.MS_BIND},       // It belongs to the network namespace.
		{target: "/proc/sys", flags: unix.MS_BIND | unix.MS_REMOUNT | unix.MS_RDONLY}, // The rest belongs to the host.
		{source: "sysfs", target: "/sys", kind: "sysfs", flags: unix.MS_RDONLY},
		{source: "tmpfs", target: cgroupRoot, kind: "tmpfs"},
		{source: "tmpfs", target: "/run", kind: "tmpfs"},
		{source: "tmpfs", target: filepath.Join(dir, "etcd"), kind: "tmpfs"}, // etcd syncs every write.
		{source: filepath.Join(dir, "lib"), target: "/var/lib", flags: unix.MS_BIND},
		{source: filepath.Join(dir, "log"), target: "/var/log", flags: unix.MS_BIND},
		{source: filepath.Join(dir, "resolv.conf"), target: "/etc/resolv.conf", flags: unix.MS_BIND},
	}
	for _, name := range hierarchies {
		options := strings.Replace(name, "systemd", "none,name=systemd", 1) // That hierarchy has no controller.
		mounts = append(mounts, mount{source: "cgroup", target: filepath.Join(cgroupRoot, name), kind: "cgroup", options: options})
	}
	// The kubelet refuses to start unless it finds these values or can set them.
	for name, value := range map[string]string{"vm/overcommit_memory": "1", "vm/panic_on_oom": "0", "kernel/panic": "10", "kernel/panic_on_oops": "1"} {
		file := filepath.Join(dir, filepath.Base(name))
		if err := os.WriteFile(file, []byte(value), 0o644); err != nil {
			return err
		}
		mounts = append(mounts, mount{source: file, target: "/proc/sys/" + name, flags: unix.MS_BIND})
	}
	for _, m := range append(mounts, mount{target: "/", flags: unix.MS_REC | unix.MS_SHARED}) {
		if m.kind == "cgroup" || m.kind == "tmpfs" {
			_ = os.Mkdir(m.target, 0o755) // If it fails, so does the mount, unless the directory exists.
		}
		if err := unix.Mount(m.source, m.target, m.kind, m.flags, m.options); err != nil {
			return fmt.Errorf("mount %s: %w", m.target, err)
		}
	}
	return nil
}
