package probe_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/probe"
	"github.com/weir-ml/weir/internal/blob"
)

func TestEveryWorkerLearnsOfADifference(t *testing.T) {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	notes := map[string][]string{}
	join := func(node string, results ...*probe.Result) *probe.Check {
		c := probe.NewCheck(store, "job", node, func(format string, args ...any) { notes[node] = append(notes[node], fmt.Sprintf(format, args...)) })
		for _, result := range results {
			if err := c.Compare(t.Context(), result); err != nil {
				t.Fatal(err)
			}
		}
		return c
	}
	refreshed := func(c *probe.Check) string {
		if err := c.Refresh(t.Context()); err != nil {
			t.Fatal(err)
		}
		return c.Difference()
	}
	lead := join("a", &probe.Result{Version: 1, Digest: "1", Description: "Haswell"})
	join("equal", &probe.Result{Version: 1, Digest: "1", Description: "Zen"})
	join("newer", &probe.Result{Version: 2, Digest: "2"})
	join("unmeasured", nil)
	if got := refreshed(lead); got != "" || len(notes) > 0 {
		t.Fatalf("without a difference: %q, %q", got, notes)
	}

	const want = "node b (MKL) rounds differently from node a (Haswell)"
	other := join("b", &probe.Result{Version: 1, Digest: "3", Description: "MKL"}, &probe.Result{Version: 1, Digest: "4"})
	for _, got := range []string{other.Difference(), refreshed(lead), refreshed(lead), refreshed(join("replacement"))} {
		if !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	for _, node := range []string{"a", "b", "replacement"} {
		if len(notes[node]) != 1 || !strings.Contains(notes[node][0], want) {
			t.Errorf("the notes of %s are %q", node, notes[node])
		}
	}
}
