package auth

import (
	"context"
	"testing"
	"testing/synctest"
)

func TestTooManyCallsAreSentAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewAdmission()
		ctx, cancel := context.WithCancel(t.Context())
		worked, sentAway := make(chan func(), MaxCalls), make(chan bool, 2*maxWaitingCalls)
		for range MaxCalls + maxWaitingCalls + 5 {
			go func() {
				if leave, ok := a.Acquire(ctx); ok {
					worked <- leave
				} else {
					sentAway <- true
				}
			}()
		}
		synctest.Wait()
		if len(worked) != MaxCalls || len(sentAway) > 5 {
			t.Errorf("%d calls are worked on and %d sent away, want %d and at most 5", len(worked), len(sentAway), MaxCalls)
		}
		(<-worked)() // the next one has its turn
		synctest.Wait()
		if len(worked) != MaxCalls {
			t.Error("nobody took the free turn")
		}
		cancel()
		synctest.Wait()
		if len(worked)+len(sentAway) != MaxCalls+maxWaitingCalls+4 {
			t.Error("somebody waits for ever")
		}
	})
}
