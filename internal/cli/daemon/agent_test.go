package daemon

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

func TestAgentWithAnotherStoreGivesUpBeforeItWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, err := blob.Open(t.Context(), "mem://")
		if err != nil {
			t.Fatal(err)
		}
		defer ours.Close()
		var gaveUp error
		mark := "cluster/c1/a"
		s := &storeCheck{url: "file:///srv/weir", store: ours, mark: func() string { return mark }, abort: func(err error) { gaveUp = err }}
		if err := s.check(t.Context()); err == nil || gaveUp != nil {
			t.Errorf("the first look: %v, gave up: %v; leaders may have changed", err, gaveUp)
		}
		time.Sleep(2 * markGracePeriod)
		if err := s.check(t.Context()); err == nil || gaveUp == nil || !strings.Contains(gaveUp.Error(), "file:///srv/weir: not the coordinators' blob store") {
			t.Errorf("after a while: %v, gave up: %v", err, gaveUp)
		}
		if err := ours.Put(t.Context(), mark, nil); err != nil {
			t.Fatal(err)
		}
		if err := s.check(t.Context()); err != nil {
			t.Errorf("the same store: %v", err)
		}
		mark = "cluster/c2/b"
		if err := s.check(t.Context()); err != nil {
			t.Errorf("an agent that has worked before leaves its tasks: %v", err)
		}
	})
}

// hanging is a store that cannot be reached.
type hanging struct{ blob.Store }

func (hanging) Get(ctx context.Context, _ string, _ int64) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestAgentReachesItsLeaderWhileTheStoreHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		giveUp := func(err error) { t.Errorf("gave up: %v", err) }
		s := &storeCheck{store: hanging{}, mark: func() string { return "cluster/c1/a" }, abort: giveUp}
		began := time.Now()
		if err := s.check(t.Context()); err != nil || time.Since(began) > 2*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
