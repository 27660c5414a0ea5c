package worker

import (
	"slices"
	"testing"

	"github.com/weir-ml/weir/checkpoint"
)

func TestLastCheckpointIsRereadWithoutItsReusedRows(t *testing.T) {
	const own, parent = "tables/default/2/train", "tables/default/1/train"
	written, beside := checkpoint.Chunk{Dir: own, Born: 9}, checkpoint.Chunk{Born: 4}
	m := &checkpoint.Manifest{Version: 9, Parts: []checkpoint.Part{{Tables: []checkpoint.TablePart{
		{Dir: own, Chunks: []checkpoint.Chunk{{Dir: parent, Born: 9}, {Dir: own, Born: 4}, written}},
		{Chunks: []checkpoint.Chunk{beside}},
	}}}}
	dropReusedRows(m)
	for i, want := range []checkpoint.Chunk{written, beside} {
		if got := m.Parts[0].Tables[i].Chunks; !slices.Equal(got, []checkpoint.Chunk{want}) {
			t.Errorf("table %d: got %v, want only %v", i, got, want)
		}
	}
}
