package cli

import (
	"slices"
	"testing"
)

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
