package e2e

import (
	"bufio"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// A backup tool that copies a running cluster has older coordinators than its store.
func TestDevClusterPrintsTheRestoreOfItsBackup(t *testing.T) {
	t.Parallel()
	directory, spec := t.TempDir(), absPath(t, "testdata", "stopped", "hello.yaml")
	data := filepath.Join(directory, "data")
	c := startCluster(t, weirBinary(t), directory)
	defer func() { c.close(t) }()
	shell := func(script string) {
		t.Helper()
		environment := append(c.environment, "PATH="+filepath.Dir(c.binary)+":"+os.Getenv("PATH"))
		if r := run(t, "/bin/sh", environment, "-ec", `cd "$0"; `+script, data); r.code != 0 {
			t.Fatalf("%s: %+v", script, r)
		}
	}
	// A copy from before the first archived entry would start a second archive, instead of falling behind this one.
	awaitSuccess(t, func() error { _, err := os.Stat(filepath.Join(data, "storage", "raft", "log")); return err })
	c.close(t)
	shell("mkdir backup; cp -a c1 c2 c3 backup")
	c = startCluster(t, c.binary, directory)
	c.mustSucceed(t, spec)
	c.close(t)
	shell("rm -r c1 c2 c3; mv backup/* .")

	var advice string
	for attempt := 0; advice == "" && attempt < 5; attempt++ { // A leader serves at first if its store is slow.
		advice = c.adviceOfDev(t, data)
	}
	if advice == "" {
		t.Fatal("weir dev printed no commands")
	}
	shell(advice + " && rm logs/*") // The logs have the alarm.
	c = startCluster(t, c.binary, directory)
	if log := c.outputOrFail(t, "run", "logs", "1"); !strings.Contains(log, "hello") {
		t.Errorf("the log of the restored run is %q", log)
	}
}

// adviceOfDev runs 'weir dev' until it exits or is ready, and returns the shell commands that it has printed.
func (c *cluster) adviceOfDev(t *testing.T, data string) (advice string) {
	dev := c.command(t, "dev", "--serve-port", "0", "--dir", data)
	output, err := dev.StdoutPipe()
	if err == nil {
		dev.Stderr = dev.Stdout
		err = dev.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(output); lines.Scan(); {
		t.Log(lines.Text())
		if lines.Text() == "cluster ready" {
			_ = dev.Process.Signal(syscall.SIGTERM) // It may have exited.
		} else if strings.HasPrefix(lines.Text(), "  (cd ") {
			advice = lines.Text()
		}
	}
	_ = dev.Wait() // The caller checks the advice.
	return advice
}
