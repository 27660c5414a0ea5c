package gc

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

func TestRunSizeIncludesReferencedObjects(t *testing.T) {
	c := newFakeCluster(t, "mem://")
	size := func(digest string) uint64 {
		o, err := blob.Stat(t.Context(), c.store, cas.Prefix+digest)
		if err != nil {
			t.Fatal(err)
		}
		return uint64(o.Bytes)
	}
	first, second, logged := c.put(1, 30_000), c.put(2, 20_000), c.put(3, 10_000)
	parent := c.put(4, 100, first)
	c.archive(runOf(2, "a", parent, first)) // references first twice
	c.state.Runs = append(c.state.Runs, runOf(3, "a", second))
	c.archive(runOf(4, "a"))
	c.write("artifacts/"+runID(4)+"/f/=="+logged+"-10000", "")
	c.archive(runOf(5, "a"))
	c.write("logs/"+runID(5)+"/s/1", strings.Repeat("x", 2048))
	want := []RunSize{{2, size(parent) + size(first)}, {3, size(second)}, {4, size(logged)}}
	for range 2 { // The second pass reuses the links of the first.
		if got := c.run(Measure).Teams["a"].Largest; !slices.Equal(got, want) {
			t.Errorf("largest runs: %v, want %v", got, want)
		}
	}
}
