package wait

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleepReturnsEarlyWhenCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if !Sleep(ctx, time.Second) {
			t.Error("Sleep before the deadline = false, want true")
		}
		if ok := Sleep(ctx, time.Hour); ok || time.Since(start) != 3*time.Second {
			t.Errorf("Sleep past the deadline = %v after %v, want false after 3s", ok, time.Since(start))
		}
	})
}

func TestNotifyCoalescesSignals(t *testing.T) {
	c := make(chan struct{}, 1)
	Notify(c)
	Notify(c)
	if len(c) != 1 {
		t.Errorf("got %d pending signals, want 1", len(c))
	}
}
