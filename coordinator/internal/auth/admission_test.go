package auth

import (
	"context"
	"testing"
	"testing/synctest"
)

func TestAdmissionRejectsExcessCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewAdmission()
		ctx, cancel := context.WithCancel(t.Context())
		admitted, rejected := make(chan func(), MaxCalls), make(chan bool, 2*maxWaitingCalls)
		for range MaxCalls + maxWaitingCalls + 5 {
			go func() {
				if release, ok := a.Acquire(ctx); ok {
					admitted <- release
				} else {
					rejected <- true
				}
			}()
		}
		synctest.Wait()
		if len(admitted) != MaxCalls || len(rejected) > 5 {
			t.Errorf("got %d admitted and %d rejected calls, want %d and at most 5", len(admitted), len(rejected), MaxCalls)
		}
		(<-admitted)() // Free a slot.
		synctest.Wait()
		if len(admitted) != MaxCalls {
			t.Error("no waiting call took the free slot")
		}
		cancel()
		synctest.Wait()
		if len(admitted)+len(rejected) != MaxCalls+maxWaitingCalls+4 {
			t.Error("a call is still waiting after cancellation")
		}
	})
}
