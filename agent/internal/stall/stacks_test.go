package stall

import (
	"bufio"
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/inputs"
)

const dumpOfTwoThreads = `Thread 0x00007f01 (most recent call first):
  File "/usr/lib/python3.11/threading.py", line 324 in wait

Current thread 0x00007f02 (most recent call first):
  File "/v/site-packages/torch/autograd/graph.py", line 829 in _engine_run_backward
  File "/v/site-packages/torch/autograd/__init__.py", line 354 in backward
  File "/v/site-packages/torch/_tensor.py", line 647 in backward
  File "/v/site-packages/transformers/trainer.py", line 4071 in training_step
  File "/code/train.py", line 40 in <module>
`

func TestSummaryHasTheInnermostFramesAndTheUsersCode(t *testing.T) {
	const want = "_engine_run_backward (graph.py:829) < backward (__init__.py:354) < backward (_tensor.py:647) < <module> (train.py:40)"
	if got, inCollective := summarize(dumpOfTwoThreads); got != want || !inCollective {
		t.Errorf("summary = %q, %v", got, inCollective)
	}
}

func FuzzSummarize(f *testing.F) {
	f.Add(dumpOfTwoThreads)
	f.Fuzz(func(t *testing.T, dump string) {
		if summary, _ := summarize(dump); utf8.RuneCountInString(summary) > 1200 || !utf8.ValidString(summary) || strings.Contains(summary, "\n") {
			t.Errorf("summary = %q", summary)
		}
	})
}

//go:embed testdata/stalled.py
var stalledScript string

func TestStacksOfRealProcesses(t *testing.T) {
	inputs.Declare(t, "testdata")
	if _, err := exec.LookPath("python3"); err != nil || runtime.GOOS != "linux" {
		t.Skip("needs python3 and /proc")
	}
	startup, err := filepath.Abs("../../../python/weir/startup")
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		command, want string
		rank          uint32
	}{
		"holds the GIL below a shell": {"python3 s.py native; true", "native (s.py:20) < <module> (s.py:23)", 1},
		"is stopped":                  {"exec python3 s.py stopped", "stopped (s.py:13) < <module> (s.py:23)", 1},
		"is a worker of a launcher": {
			`python3 -c "import os; os.system('RANK=5 TORCHELASTIC_ERROR_FILE=5 python3 s.py native')"`, "native (s.py:20) < <module> (s.py:23)", 5,
		},
		"is not Python": {"trap 'exit 1' URG; echo; read line", "", 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			for name, content := range map[string]string{"s.py": stalledScript, "sitecustomize.py": "mine = True", "stacks": ""} {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			file, err := os.Open(filepath.Join(dir, "stacks"))
			if err != nil {
				t.Fatal(err)
			}
			defer file.Close()
			command := exec.Command("sh", "-c", c.command)
			command.Dir, command.Stderr = dir, os.Stderr
			command.Env = append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1", "PYTHONPATH="+startup+":"+dir, "WEIR_STACKS="+file.Name())
			stdout, _ := command.StdoutPipe()
			_, _ = command.StdinPipe() // stays open
			if err := command.Start(); err != nil {
				t.Fatal(err)
			}
			pid := command.Process.Pid
			defer func() { SignalTree(pid, syscall.SIGKILL); _ = command.Wait() }()
			if _, err := bufio.NewReader(stdout).ReadString('\n'); err != nil {
				t.Fatal(err)
			}
			wantStopped := name == "is stopped"
			awaitState := func() {
				for deadline := time.Now().Add(time.Minute); processTree(pid)[0].isStopped() != wantStopped; time.Sleep(time.Millisecond) {
					if time.Now().After(deadline) {
						t.Fatalf("stopped is not %v", wantStopped)
					}
				}
			}
			awaitState()
			var log strings.Builder
			stacks := StackReader{
				File: file, PID: pid, Rank: 1, Log: &log, Redact: strings.Clone, dumpTimeout: hang.Timeout, settleTime: time.Second,
			}.Read(t.Context())
			if len(stacks) != 1 || stacks[0].Frames != c.want || stacks[0].Rank != c.rank || stacks[0].Stopped != wantStopped {
				t.Fatalf("stacks = %v, want rank %d in %q\n%s", stacks, c.rank, c.want, &log)
			}
			if (c.want == "" && !strings.HasPrefix(stacks[0].State, "sh, ")) || (c.want != "" && !strings.Contains(log.String(), "s.py")) {
				t.Errorf("stack = %v, log = %q", stacks[0], &log)
			}
			awaitState() // The process is alive, and as it was.
		})
	}
}
