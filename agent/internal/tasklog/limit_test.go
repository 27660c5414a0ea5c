package tasklog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
)

// limitedLog writes numbered lines through a shipper with a limit, and returns the stored lines and their size.
func limitedLog(t *testing.T, limitBytes int64, numLines int, padding string) (logged []string, storedBytes int) {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	s := Open(store, "logs/x", slog.New(slog.DiscardHandler), limitBytes, 0, nil)
	out := s.newLineWriter("stdout")
	for i := range numLines {
		fmt.Fprintf(out, "%06d%s\n", i, padding)
	}
	s.Close()
	chunks, err := store.List(t.Context(), "logs/x/")
	if err != nil {
		t.Fatal(err)
	}
	for _, chunk := range chunks {
		content, err := store.Get(t.Context(), chunk.Key, 8<<20)
		if err != nil {
			t.Fatal(err)
		}
		storedBytes += len(content)
		for raw := range bytes.Lines(content) {
			var line struct{ M string }
			if err := json.Unmarshal(raw, &line); err != nil {
				t.Fatal(err)
			}
			logged = append(logged, line.M)
		}
	}
	return logged, storedBytes
}

func TestLogOverItsLimitKeepsHeadAndTailAndCountsTheRest(t *testing.T) {
	const limit, numLines, notices = 64 << 10, 5000, 512
	for name, padding := range map[string]string{"plain": " text", "escaped": strings.Repeat("\x01", 100)} {
		t.Run(name, func(t *testing.T) {
			logged, stored := limitedLog(t, limit, numLines, padding)
			if stored > limit+notices || stored < limit*9/10 {
				t.Errorf("stored %d bytes with a limit of %d", stored, limit)
			}
			next, gaps := 0, 0
			for _, text := range logged {
				var lines, size int
				if n, _ := fmt.Sscanf(text, "weir: %d lines (%d bytes) were dropped", &lines, &size); n == 2 {
					if next == 0 || size != lines*(7+len(padding)) {
						t.Errorf("after %d lines: %s", next, text)
					}
					next, gaps = next+lines, gaps+1
				} else if text == fmt.Sprintf("%06d%s", next, padding) {
					next++
				} else if !strings.HasPrefix(text, "weir: the log has reached its limit") {
					t.Fatalf("got %q in place of line %d", text, next)
				}
			}
			if next != numLines || gaps != 1 || strings.HasPrefix(logged[len(logged)-1], "weir:") {
				t.Errorf("%d lines are accounted for, with %d gaps; the last is %q", next, gaps, logged[len(logged)-1])
			}
		})
	}
}

func TestLogWithinItsLimitIsUnchanged(t *testing.T) {
	for _, limit := range []int64{0, 1 << 20} {
		if logged, _ := limitedLog(t, limit, 3000, ""); len(logged) != 3000 {
			t.Errorf("limit %d: %d lines", limit, len(logged))
		}
	}
}
