package login

import (
	"bytes"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// orphan has no leader for some time.
type orphan struct {
	weirv1.ControlClient
	why atomic.Value // a string
}

func (o *orphan) Leaderless() string { return o.why.Load().(string) }

// Also a command that has found a leader may lose it.
func TestWhoWaitsForALeaderHearsWhy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var said bytes.Buffer
		client := new(orphan)
		explained := explainWaits(client, &said)
		for _, why := range []string{"", "full", "full", "", "full"} {
			client.why.Store(why)
			time.Sleep(explainAfter)
			synctest.Wait()
		}
		explained.Stop()
		explained.Stop()
		if want := "waiting for a leader: full\nwaiting for a leader: full\n"; said.String() != want || explained.Leaderless() != "full" {
			t.Errorf("it says %q", said.String())
		}
	})
}

func TestTheLastLeaderIsAskedFirstIfItBelongsToTheCluster(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CACHE_HOME", "")
	addresses := []string{"a:1", "b:1", "c:1"}
	for last, want := range map[string][]string{"c:1": {"c:1", "a:1", "b:1"}, "stranger:1": addresses, "": addresses} {
		rememberLeader(last)
		if got := leaderFirst(addresses); !slices.Equal(got, want) {
			t.Errorf("after %q the order is %q", last, got)
		}
	}
}
