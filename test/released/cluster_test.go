package released

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/test/internal/release"
	"github.com/weir-ml/weir/test/python"
)

// devCluster is 'weir dev' of a release. Commands run in a copy of sourcesDir.
type devCluster struct {
	t                   *testing.T
	commit              string
	binary, interpreter string
	// home contains the other two directories.
	home, sources, store string
	gateway              string
}

func startCluster(t *testing.T, commit string) *devCluster {
	t.Helper()
	home, err := os.MkdirTemp("", "weir-") // The paths of sockets must be short.
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(home)) })
	port := freePort(t)
	c := &devCluster{
		t: t, commit: commit, binary: release.Build(t, commit), interpreter: python.With(t, "torch"),
		home: home, sources: filepath.Join(home, "sources"), store: filepath.Join(home, "store"), gateway: "127.0.0.1:" + port,
	}
	check(t, os.CopyFS(c.sources, os.DirFS(sourcesDir)))
	check(t, os.Mkdir(c.store, 0o755))

	dev := c.command(c.binary, "dev", "--port", "0", "--serve-port", port, "--storage", "file://"+c.store)
	dev.Stdout, dev.Stderr = t.Output(), t.Output()
	dev.Cancel = func() error { return dev.Process.Signal(os.Interrupt) }
	dev.WaitDelay = time.Minute
	check(t, dev.Start())
	t.Cleanup(func() { _ = dev.Wait() }) // It reports the interruption.
	c.await("the cluster", func() bool { return c.command(c.binary, "run", "ls").Run() == nil })
	return c
}

func freePort(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	check(t, listener.Close())
	return strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)
}

// await polls, because the releases have no common way to announce an event.
func (c *devCluster) await(subject string, isReady func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(hang.Timeout); !isReady(); time.Sleep(200 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.t.Fatalf("%s is not ready", subject)
		}
	}
}

func (c *devCluster) command(program string, arguments ...string) *exec.Cmd {
	command := exec.CommandContext(c.t.Context(), program, arguments...)
	command.Dir = c.sources
	command.Env = []string{"HOME=" + c.home, "PATH=" + os.Getenv("PATH"), "WEIR_PYTHON=" + c.interpreter, "AWS_EC2_METADATA_DISABLED=true"}
	return command
}

// output runs a command that must succeed, and returns its standard output.
func (c *devCluster) output(command *exec.Cmd) []byte {
	c.t.Helper()
	var stderr bytes.Buffer
	command.Stderr = &stderr
	stdout, err := command.Output()
	if err != nil {
		c.t.Fatalf("%v: %v\n%s%s", command.Args, err, stdout, &stderr)
	}
	return stdout
}

func (c *devCluster) weir(arguments ...string) []byte {
	c.t.Helper()
	return c.output(c.command(c.binary, arguments...))
}

// submit runs a workflow to its end. Each input has the form NAME=VALUE.
func (c *devCluster) submit(workflow string, inputs ...string) {
	c.t.Helper()
	arguments := []string{"submit", workflow, "--watch"}
	for _, input := range inputs {
		arguments = append(arguments, "-p", input)
	}
	c.weir(arguments...)
}

func (c *devCluster) deploy(name string) {
	c.t.Helper()
	c.weir("deploy", fmt.Sprint(name, "@1"))
}

// save calls a function of save.py, which can import the release's Python package.
func (c *devCluster) save(function string) {
	c.t.Helper()
	command := c.command(c.interpreter, "-B", "save.py", function)
	command.Env = append(command.Env, "PYTHONPATH="+filepath.Join(release.Source(c.t, c.commit), "python"))
	c.output(command)
}
