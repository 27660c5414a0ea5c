package runs

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/allocs"
)

func TestLogsAreMergedByTime(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	put := func(task string, chunk int, seconds ...int) {
		t.Helper()
		var lines strings.Builder
		for _, s := range seconds {
			fmt.Fprintf(&lines, `{"t": "2026-01-01T00:00:%02dZ", "s": "stdout", "m": "%d"}`+"\n", s, s)
		}
		if err := store.Put(t.Context(), fmt.Sprintf("logs/r/%s/%08d.jsonl", task, chunk), []byte(lines.String())); err != nil {
			t.Fatal(err)
		}
	}
	rest := func(l *logMerge) string {
		t.Helper()
		var values []string
		for {
			line, err := l.next(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if line == nil {
				return strings.Join(values, " ")
			}
			values = append(values, line.Text)
		}
	}
	put("a", 1, 1, 4)
	put("a", 2, 5, 9)
	put("b", 1, 2, 3, 6)

	all := newLogMerge(store, "logs/r/")
	last := newLogMerge(store, "logs/r/")
	if err := all.refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := rest(all); got != "1 2 3 4 5 6 9" {
		t.Errorf("got %s", got)
	}
	if err := last.refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := last.skipTo(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	if got := rest(last); got != "5 6 9" {
		t.Errorf("last three: %s", got)
	}

	put("b", 2, 10)
	if err := store.Put(t.Context(), "logs/r/b/00000003.jsonl", []byte("cut of")); err != nil {
		t.Fatal(err)
	}
	for _, l := range []*logMerge{all, last} {
		if err := l.refresh(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := rest(l); got != "10 cut of" {
			t.Errorf("new lines: %s", got)
		}
	}
}

// FuzzLog decodes arbitrary bytes as a log chunk. No line may be lost, and each must be valid protobuf and survive a
// round trip.
func FuzzLog(f *testing.F) {
	f.Add([]byte(`{"t": "2026-01-01T00:00:01Z", "s": "stdout", "m": "a"}` + "\n" + `{"t": "2026-01-01`))
	f.Add([]byte("{\"t\": \"0000-01-01T00:00:00Z\", \"m\": \"\xff\"}\n\xff\n\n"))
	f.Fuzz(func(t *testing.T, content []byte) {
		var lines []*weirv1.LogLine
		allocs.Limit(t, len(content), 1000, func() { lines = decodeLog("r/a/1/worker/0/1", content) })
		if want := bytes.Count(content, []byte("\n")); len(lines) != want && len(lines) != want+1 {
			t.Fatalf("%d lines of %d", len(lines), want)
		}
		var encoded []byte
		for _, line := range lines {
			if _, err := proto.Marshal(line); err != nil || line.Time.CheckValid() != nil {
				t.Fatalf("%v cannot be sent: %v", line, err)
			}
			text, err := json.Marshal(map[string]any{"t": line.Time.AsTime(), "s": line.Stream, "m": line.Text})
			if err != nil {
				t.Fatal(err)
			}
			encoded = append(append(encoded, text...), '\n')
		}
		for i, line := range decodeLog("r/a/1/worker/0/1", encoded) {
			if !proto.Equal(line, lines[i]) {
				t.Errorf("%v round-tripped as %v", lines[i], line)
			}
		}
	})
}
