// Package kubernetes starts a real Kubernetes API server, scheduler and controllers, with fake kubelets that run each
// pod as a local process with a separate address.
//
// Everything runs in Linux namespaces that are destroyed with the test, so the host is not modified. A test package
// must call Main from its TestMain, and a test begins with Start.
package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

const (
	// programsVariable names the directory with the Kubernetes binaries, which `make test-kubernetes` installs.
	programsVariable = "WEIR_TEST_KUBERNETES"
	insideVariable   = "WEIR_TEST_INSIDE"
	// binaryVariable names a prebuilt weir binary.
	binaryVariable = "WEIR_TEST_BINARY"
)

// skipReason returns why Kubernetes cannot run here, or "" if it can.
func skipReason() string {
	switch dir := os.Getenv(programsVariable); {
	case dir == "":
		return "the Kubernetes binaries are not installed; run make test-kubernetes"
	case os.Getuid() != 0:
		return "creating pod networks requires root"
	default:
		if _, err := exec.LookPath("ip"); err != nil {
			return "creating pod networks requires the ip command"
		}
		if _, err := os.Stat(filepath.Join(dir, "bin", "kube-apiserver")); err != nil {
			return err.Error()
		}
		return ""
	}
}

// Main runs a package's tests in new namespaces. It returns the exit code for TestMain.
func Main(m *testing.M) int {
	if os.Getenv(containerVariable) != "" {
		fmt.Fprintln(os.Stderr, execContainer())
		return 127
	}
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
	dir, err := os.MkdirTemp("", "weir-kubernetes-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	binary := os.Getenv(binaryVariable)
	if binary == "" {
		binary = filepath.Join(dir, "weir")
		build := exec.Command("go", "build", "-ldflags", "-s -w", "-o", binary, "github.com/weir-ml/weir/cmd/weir")
		build.Env = append(os.Environ(), "CGO_ENABLED=0") // the image has no shared libraries
		if output, err := build.CombinedOutput(); err != nil {
			return 0, fmt.Errorf("build weir: %w\n%s", err, output)
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	child := exec.CommandContext(ctx, "/proc/self/exe", os.Args[1:]...)
	child.Env = append(os.Environ(), insideVariable+"=1", binaryVariable+"="+binary, "TMPDIR="+dir)
	child.Stdin, child.Stdout, child.Stderr = os.Stdin, os.Stdout, os.Stderr
	child.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS, Pdeathsig: syscall.SIGKILL,
	}
	err = child.Run()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok && failed.ExitCode() > 0 {
		return failed.ExitCode(), nil
	}
	return 0, err
}

// setUpNamespaces makes mounts private, mounts a fresh /proc and /run, and creates the bridge that connects all pods.
func setUpNamespaces() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	if err := unix.Mount("proc", "/proc", "proc", 0, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	if err := unix.Mount("tmpfs", "/run", "tmpfs", 0, ""); err != nil {
		return fmt.Errorf("mount /run: %w", err)
	}
	return runIP(
		"link set lo up", "link add weir0 type bridge", "addr add "+gateway+"/16 dev weir0", "link set weir0 up",
	)
}
