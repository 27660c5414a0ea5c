package liveness

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestUnreachableReplicaIsNotReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sessions := newSessions()
		ready := func() []uint64 {
			d := &weirv1.Deployment{Tasks: []*weirv1.Task{{Id: "a"}, {Id: "b"}, {Id: "unheard"}}, ReadyVersions: []uint64{1, 1, 1}}
			sessions.MarkUnreachable(d)
			return d.ReadyVersions
		}
		sessions.Open("a")
		sessions.Open("b")
		sessions.Close("a")
		if got := ready(); !slices.Equal(got, []uint64{1, 1, 1}) {
			t.Errorf("right after a disconnect: %v", got)
		}
		<-time.After(ShortSilence + time.Second)
		if got := ready(); !slices.Equal(got, []uint64{0, 1, 1}) {
			t.Errorf("after ShortSilence: %v", got)
		}
		sessions.Open("a")
		if got := ready(); !slices.Equal(got, []uint64{1, 1, 1}) {
			t.Errorf("after reconnecting: %v", got)
		}
	})
}
