package stall

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// watched is a running watchdog with a limit of one minute.
type watched struct {
	Watchdog
	dir                string
	busy, disconnected atomic.Bool
	request            atomic.Pointer[weirv1.StackRequest]
	idle               atomic.Pointer[weirv1.Idle]
	stop               func() (stalled bool)
}

func watch(t *testing.T) *watched {
	w := &watched{dir: t.TempDir()}
	w.Check, w.Paths = &weirv1.StallCheck{AfterMs: 60_000, Restarts: true}, []string{w.dir}
	w.Busy, w.Connected, w.Report = w.busy.Load, func() bool { return !w.disconnected.Load() }, w.idle.Store
	w.Request = func(context.Context) *weirv1.StackRequest { return w.request.Load() }
	w.Stacks = func(context.Context) []*weirv1.RankStack { return []*weirv1.RankStack{{Frames: "main"}} }
	ctx, cancel := context.WithCancel(t.Context())
	stalled := make(chan bool)
	go func() { stalled <- w.Run(ctx) }()
	w.stop = sync.OnceValue(func() bool { cancel(); return <-stalled })
	t.Cleanup(func() { w.stop() })
	return w
}

func TestActivityDelaysTheReport(t *testing.T) {
	for name, tenMinutes := range map[string]func(*watched){
		"log line": func(w *watched) {
			for range 20 {
				time.Sleep(30 * time.Second)
				_, _ = w.Writer(io.Discard).Write([]byte("."))
			}
		},
		"blocked log": func(w *watched) {
			r, blocked := io.Pipe()
			time.AfterFunc(10*time.Minute, func() { r.Close() })
			_, _ = w.Writer(blocked).Write([]byte("."))
		},
		"file": func(w *watched) {
			for i := range 20 {
				time.Sleep(30 * time.Second)
				_ = os.WriteFile(filepath.Join(w.dir, "state"), make([]byte, i), 0o600)
			}
		},
		"upload": func(w *watched) { w.busy.Store(true); time.Sleep(10 * time.Minute); w.busy.Store(false) },
		"no leader": func(w *watched) {
			w.disconnected.Store(true)
			time.Sleep(10 * time.Minute)
			w.disconnected.Store(false)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := watch(t)
			tenMinutes(w)
			time.Sleep(57 * time.Second)
			if w.idle.Load() != nil {
				t.Errorf("%s: idle too early", name)
			}
			time.Sleep(6 * time.Second)
			if w.idle.Load() == nil {
				t.Errorf("%s: not idle after a minute", name)
			}
		})
	}
}

func TestStacksAreReadOnRequest(t *testing.T) {
	for _, withdrawn := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := watch(t)
			time.Sleep(time.Hour)
			w.request.Store(&weirv1.StackRequest{Number: 7, DelayMs: 30_000})
			time.Sleep(29 * time.Second)
			if len(w.idle.Load().Stacks) > 0 {
				t.Error("the stacks were read before the delay")
			}
			time.Sleep(3 * time.Second)
			if w.idle.Load().Request != 7 || len(w.idle.Load().Stacks) != 1 {
				t.Errorf("the response is %v", w.idle.Load())
			}
			if withdrawn {
				w.request.Store(nil)
			}
			time.Sleep(time.Minute)
			if w.stop() == withdrawn {
				t.Errorf("withdrawn = %v, but stalled too", withdrawn)
			}
		})
	}
}
