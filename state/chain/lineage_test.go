package chain

import (
	"strconv"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// replayed returns a chain of three versions, whose second job was then replayed as version 4 and continued as version 5.
func replayed() Versions {
	vs := Versions{{}, {Parent: 1}, {Parent: 2}, {Parent: 1, Replaces: 3, Intermediate: true, HeldBack: true}, {}}
	for i, v := range vs {
		v.Version, v.Prefix = uint64(i+1), strconv.Itoa(i+1)
	}
	vs[:4].Link(vs[4], "4")
	return vs
}

func TestReplaySucceedsWhatItDoesNotInherit(t *testing.T) {
	vs := replayed()
	if head := vs.Get(5); !vs.Succeeds(head, vs.Get(2)) || vs.Inherits(head, vs.Get(2)) || !vs.Inherits(head, vs.Get(1)) || vs.Succeeds(vs.Get(3), head) {
		t.Errorf("the descent is %v", vs)
	}
	if latest := vs[:4].Latest(); latest != 3 {
		t.Errorf("during the replay, latest is version %d", latest)
	}
}

func TestDescentOutlastsARemoval(t *testing.T) {
	for _, removed := range []uint64{2, 3, 4} {
		all := replayed()
		all.Unlink(all.Get(removed))
		vs := append(all[:removed-1:removed-1], all[removed:]...)
		for _, earlier := range vs {
			if !earlier.Intermediate && !vs.Succeeds(vs.Get(5), earlier) {
				t.Errorf("without version %d, the head does not succeed version %d", removed, earlier.Version)
			}
		}
	}
}

func TestAliasReturnsPastRejectedVersions(t *testing.T) {
	vs := replayed()
	vs.Get(3).Displaced, vs.Get(2).Displaced = map[string]uint64{"champion": 2}, map[string]uint64{"champion": 1}
	vs.Get(2).Rejections = []*weirv1.VersionRejection{{Deployment: "clicks"}}
	if got := vs.Returning(vs.Get(3), "champion"); got != 1 {
		t.Errorf("champion returns to version %d", got)
	}
}
