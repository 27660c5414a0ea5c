package admin

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestManyWhoAskAtOnceShareAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, made := newCoalescer[int, time.Time](), 0
		ask := func(key int) time.Time {
			answer, err := s.get(t.Context(), key, func(now time.Time) (time.Time, error) {
				made++
				time.Sleep(time.Second)
				return now, nil
			})
			if err != nil {
				t.Error(err)
			}
			return answer
		}
		var asking sync.WaitGroup
		for range 50 {
			asking.Go(func() {
				if asked := time.Now(); ask(1).Before(asked) {
					t.Error("an answer is older than its question")
				}
			})
		}
		if asking.Wait(); made != 2 {
			t.Errorf("50 callers at once cost %d answers, want 2", made)
		}
		if asked := time.Now(); !ask(1).Equal(asked) || !ask(2).Equal(asked.Add(time.Second)) {
			t.Error("somebody who asks later, or something else, gets an old answer")
		}
	})
}
