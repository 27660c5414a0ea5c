package main

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

var scriptFlag = flag.String("script", "", "the script that TestKilledRunnerLeavesNoProcess runs as a child process")

// stubborn starts a descendant that leaves the process group, loses its parent and ignores SIGTERM.
const stubborn = `(setsid sh -c 'trap "" TERM; echo started; exec sleep 600' &); `

// newLog returns a pipe for a script's output. Its reader sees the end only when every process that has inherited the
// writer has exited, and fails if that takes a minute.
func newLog(t *testing.T) (reader, writer *os.File) {
	t.Helper()
	reader, writer, err := os.Pipe()
	if err == nil {
		err = reader.SetDeadline(time.Now().Add(time.Minute))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { reader.Close() })
	return reader, writer
}

func TestScriptLeavesNoProcess(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		script  string
		timeout time.Duration
		want    string
	}{
		{"true", time.Minute, "<nil>"},
		{"exit 125", time.Minute, "exit status 1"},
		{stubborn + "true", time.Minute, "processes outlived the job"},
		{stubborn + "kill -STOP $$", time.Second, "timed out after 1s"},
	} {
		t.Run(test.want, func(t *testing.T) {
			t.Parallel()
			reader, writer := newLog(t)
			if _, err := runScript(t.Context(), test.script, test.timeout, writer); fmt.Sprint(err) != test.want {
				t.Errorf("got %v, want %s", err, test.want)
			}
			writer.Close()
			if output, err := io.ReadAll(reader); err != nil {
				t.Errorf("a process is left: %v\n%s", err, output)
			}
		})
	}
}

func TestKilledRunnerLeavesNoProcess(t *testing.T) {
	if *scriptFlag != "" {
		_, err := runScript(t.Context(), *scriptFlag, time.Hour, os.Stdout)
		t.Fatal(err)
	}
	t.Parallel()
	reader, writer := newLog(t)
	runner := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-script="+stubborn+"sleep 600")
	runner.Stdout, runner.SysProcAttr = writer, &syscall.SysProcAttr{Setpgid: true}
	if err := runner.Start(); err != nil {
		t.Fatal(err)
	}
	writer.Close()
	lines := bufio.NewScanner(reader)
	for lines.Scan() && lines.Text() != "started" {
	}
	if lines.Text() != "started" {
		t.Error("the script did not start")
	}
	if err := syscall.Kill(-runner.Process.Pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	_ = runner.Wait() // The error only reports the kill.
	if _, err := io.ReadAll(reader); err != nil {
		t.Errorf("a process is left: %v", err)
	}
}
