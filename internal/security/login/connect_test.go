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

// leaderlessClient reports a settable reason for having no leader.
type leaderlessClient struct {
	weirv1.ControlClient
	reason atomic.Value // a string
}

func (c *leaderlessClient) Leaderless() string { return c.reason.Load().(string) }

// The reason is printed again each time the leader is lost.
func TestLeaderlessReasonIsPrinted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var output bytes.Buffer
		client := new(leaderlessClient)
		wrapped := explainWaits(client, &output)
		for _, reason := range []string{"", "full", "full", "", "full"} {
			client.reason.Store(reason)
			time.Sleep(explainAfter)
			synctest.Wait()
		}
		wrapped.Stop()
		wrapped.Stop()
		if want := "waiting for a leader: full\nwaiting for a leader: full\n"; output.String() != want || wrapped.Leaderless() != "full" {
			t.Errorf("got output %q", output.String())
		}
	})
}

func TestLeaderFirst(t *testing.T) {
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
