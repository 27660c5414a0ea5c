package delta

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestSegmentStartsAtTheNewestCompleteCheckpoint(t *testing.T) {
	commit := func(version int) string { return fmt.Sprintf("%020d.json", version) }
	part := func(version, part, parts int) string {
		return fmt.Sprintf("%020d.checkpoint.%010d.%010d.parquet", version, part, parts)
	}
	want := []string{commit(10), part(10, 1, 2), part(10, 2, 2), commit(11), commit(12)}
	others := []string{commit(9), fmt.Sprintf("%020d.checkpoint.parquet", 5), part(12, 1, 2), "_last_checkpoint", fmt.Sprintf("%020d.crc", 13)}
	if got, err := Segment(slices.Concat(others, want)); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, error %v", got, err)
	}
	if _, err := Segment(append(want, commit(14))); err == nil || !strings.Contains(err.Error(), "is missing version 13") {
		t.Errorf("a gap: %v", err)
	}
	_, err := Segment([]string{commit(3), fmt.Sprintf("%020d.checkpoint.00000000-0000-0000-0000-000000000000.json", 3)})
	if unsupported := (*UnsupportedError)(nil); !errors.As(err, &unsupported) {
		t.Errorf("a V2 checkpoint: %v", err)
	}
}

// oneCommit is a log that consists of a single commit with this content.
type oneCommit string

func (c oneCommit) Commit(string) (io.ReadCloser, error) {
	return io.NopCloser(strings.NewReader(string(c))), nil
}

func (oneCommit) Checkpoint(string, []Leaf) ([][][]string, error) { return nil, errors.ErrUnsupported }

func FuzzReplay(f *testing.F) {
	f.Add(`{"protocol":{}}` + "\n" + `{"metaData":{"schemaString":"{}"}}` + "\n" + `{"add":{"path":"a/%2e%2e/b"}}`)
	f.Fuzz(func(t *testing.T, commit string) {
		snapshot, err := Replay(oneCommit(commit), []string{"00000000000000000000.json"})
		if err == nil && slices.ContainsFunc(snapshot.Files, func(f File) bool { return !filepath.IsLocal(f.Path) }) {
			t.Errorf("a file is outside the table: %+v", snapshot.Files)
		}
	})
}
