package loops_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/loops"
)

func TestTolerated(t *testing.T) {
	for text, want := range map[string]int{"0": 0, "7": 7, "0%": 0, "0.07%": 7, "0.0799 %": 7, "29%": 2900, "100%": 10_000} {
		limit, err := loops.ParseLimit(text)
		if got := loops.Tolerated(limit, 10_000); err != nil || got != want {
			t.Errorf("%s of 10000: got %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "-1", "0.5", "100.01%", "1e3", "0.00001%", "%"} {
		if _, err := loops.ParseLimit(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func FuzzParseLimit(f *testing.F) {
	f.Add("12.5%")
	f.Add("999999999")
	f.Fuzz(func(t *testing.T, text string) {
		if limit, err := loops.ParseLimit(text); err == nil && (limit.PerMillion > 1e6 || (limit.PerMillion > 0 && limit.Count > 0)) {
			t.Errorf("%q is %v", text, limit)
		}
	})
}

func TestChangeThatDoesNotFitChangesNothing(t *testing.T) {
	const pending, running, failed = weirv1.RunState_RUN_STATE_PENDING, weirv1.RunState_RUN_STATE_RUNNING, weirv1.RunState_RUN_STATE_FAILED
	children := &weirv1.Children{
		Pages: &weirv1.LoopPages{Total: 10, Cursor: 2, List: []*weirv1.LoopPage{{}}},
		List:  []*weirv1.Child{{Index: 0, State: running}, {Index: 1, State: failed, RunId: "B"}, {Index: 3, State: pending}},
	}
	for name, change := range map[string]*weirv1.LoopChange{
		"another revision":       {Cursor: 2, Revision: 1},
		"cursor moves back":      {Cursor: 1},
		"cursor beyond the end":  {Cursor: 11},
		"page out of range":      {Cursor: 2, Pages: map[uint32]*weirv1.LoopPage{1: {}}},
		"running row leaves":     {Cursor: 2, Evicted: []*weirv1.Child{{Index: 0, State: running}}},
		"row has another run":    {Cursor: 2, Evicted: []*weirv1.Child{{Index: 1, State: failed, RunId: "A"}}},
		"row leaves twice":       {Cursor: 2, Evicted: []*weirv1.Child{children.List[1], children.List[1]}},
		"row is in the window":   {Cursor: 5, Loaded: []*weirv1.Child{{Index: 3, State: pending}}},
		"row enters twice":       {Cursor: 5, Loaded: []*weirv1.Child{{Index: 2, State: pending}, {Index: 2, State: pending}}},
		"row is past the cursor": {Cursor: 5, Loaded: []*weirv1.Child{{Index: 5, State: pending}}},
		"row is nil":             {Cursor: 5, Loaded: []*weirv1.Child{nil}},
	} {
		changed := proto.CloneOf(children)
		if err := loops.Apply(changed, change); err == nil || !proto.Equal(changed, children) {
			t.Errorf("%s: %v, %v", name, err, changed)
		}
	}
}
