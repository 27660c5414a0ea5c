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

func TestTickReturnsFalseWhenCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
		defer cancel()
		ticks, count := time.Tick(time.Second), 0
		for Tick(ctx, ticks) {
			count++
		}
		if count != 2 {
			t.Errorf("got %d ticks, want 2", count)
		}
	})
}

func TestIsClosedDoesNotBlock(t *testing.T) {
	c := make(chan struct{})
	if IsClosed(c) {
		t.Error("IsClosed(open channel) = true, want false")
	}
	close(c)
	if !IsClosed(c) {
		t.Error("IsClosed(closed channel) = false, want true")
	}
}

func TestNotifyCoalescesSignals(t *testing.T) {
	c := make(chan struct{}, 1)
	Notify(c)
	Notify(c)
	if len(c) != 1 {
		t.Errorf("got %d pending signals, want 1", len(c))
	}
}
