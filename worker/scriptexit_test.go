package worker_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/blob"
)

// exitWatcher calls onWait whenever the lead worker looks for the exits of other scripts.
type exitWatcher struct {
	blob.Store
	onWait func()
}

func (w exitWatcher) List(ctx context.Context, prefix string) ([]blob.Object, error) {
	if strings.Contains(prefix, "/exits/") {
		w.onWait()
	}
	return w.Store.List(ctx, prefix)
}

// beginLateScript returns a gang in which only replica 3, on the second worker, is still running, and a function that
// makes it exit.
func beginLateScript(t *testing.T) (g *gang, exit func(code byte)) {
	t.Helper()
	pipe := filepath.Join(t.TempDir(), "exit")
	if err := unix.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	g = newScriptGang(t, "late:"+pipe)
	waiting := make(chan struct{})
	g.store = exitWatcher{g.store, sync.OnceFunc(func() { close(waiting) })}
	g.begin(2, 2)
	select {
	case <-waiting:
	case <-g.outputs:
		t.Fatal("the job succeeded while a script was running")
	}
	return g, func(code byte) {
		if err := os.WriteFile(pipe, []byte{code}, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestJobWaitsForAllScripts(t *testing.T) {
	for name, fault := range map[string]func(*gang){
		"no fault":             func(*gang) {},
		"its worker restarts":  func(g *gang) { g.replaceWorker(1) },
		"its worker is lost":   func(g *gang) { g.loseWorker(1) },
		"lead worker restarts": func(g *gang) { g.replaceWorker(0) },
		"rollback":             func(g *gang) { g.replaceServer(1) },
	} {
		t.Run(name, func(t *testing.T) {
			g, exit := beginLateScript(t)
			fault(g)
			exit(0)
			if got := g.wait(); got.Versions != "40" || g.allOutputs["said"] != `"done"` {
				t.Errorf("got the outputs %v", g.allOutputs)
			}
		})
	}
}

func TestScriptFailureAfterTheLoopFailsTheJob(t *testing.T) {
	g, exit := beginLateScript(t)
	exit(3)
	select {
	case failure := <-g.failure:
		if !failure.GetPermanent() || !strings.Contains(failure.GetMessage(), "replica 3 failed (exit status 3)") {
			t.Errorf("got the failure %v, want a permanent one of replica 3", failure)
		}
	case outputs := <-g.outputs:
		t.Errorf("got the outputs %v, want a failure", outputs)
	}
	for _, tk := range g.tasks() {
		tk.kill()
	}
}
