package hang

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

func run(ctx context.Context, g *Guard, call func(context.Context)) error {
	_, err := Do(ctx, g, func(ctx context.Context) (bool, error) {
		call(ctx)
		return true, nil
	})
	return err
}

// The clock of these tests is virtual.
func TestSlowStoreDoesNotHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGuard(func() { time.Sleep(9 * time.Second) })
		if err := run(FailFast(t.Context()), g, func(context.Context) { time.Sleep(time.Hour) }); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute) // The last probe returns.
	})
}

func TestHangFailsOrDelaysCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mounted, lateWrite := make(chan struct{}), make(chan struct{})
		g := NewGuard(func() { <-mounted })
		start := time.Now()
		err := run(FailFast(t.Context()), g, func(ctx context.Context) {
			<-lateWrite
			if ctx.Err() == nil {
				t.Error("the context of an abandoned call is not canceled")
			}
		})
		if !errors.Is(err, blob.ErrUnavailable) || time.Since(start) > 20*time.Second {
			t.Errorf("after %s: got %v, want ErrUnavailable", time.Since(start), err)
		}

		var started atomic.Int32
		count := func(context.Context) { started.Add(1) }
		brief, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if run(FailFast(t.Context()), g, count) == nil || run(brief, g, count) == nil {
			t.Error("a call succeeded during the hang")
		}
		patient := make(chan error)
		go func() { patient <- run(t.Context(), g, count) }()
		close(mounted)
		time.Sleep(time.Minute)
		if started.Load() != 0 {
			t.Error("a call began before the abandoned one had returned")
		}
		close(lateWrite)
		if err := <-patient; err != nil || started.Load() != 1 {
			t.Errorf("the waiting call returned %v, and %d calls began", err, started.Load())
		}
	})
}
