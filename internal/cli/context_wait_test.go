package cli

import (
	"bytes"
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
