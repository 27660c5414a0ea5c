package runlog

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/allocs"
)

var startTime = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// logWriter writes test logs to a store.
type logWriter struct {
	t      testing.TB
	store  blob.Store
	chunks map[string]int
}

func newLogWriter(t testing.TB) *logWriter {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	return &logWriter{t, store, make(map[string]int)}
}

// write stores a chunk of a task as an agent does.
func (w *logWriter) write(task string, lines ...Line) {
	w.t.Helper()
	var chunk []byte
	for _, line := range lines {
		encoded, err := json.Marshal(struct {
			Time   time.Time `json:"t"`
			Stream string    `json:"s"`
			Text   string    `json:"m"`
		}{line.Time, line.Stream, line.Text})
		if err != nil {
			w.t.Fatal(err)
		}
		chunk = append(append(chunk, encoded...), '\n')
	}
	w.chunks[task]++
	if err := w.store.Put(w.t.Context(), fmt.Sprintf("logs/%s/%08d.jsonl", task, w.chunks[task]), chunk); err != nil {
		w.t.Fatal(err)
	}
}

func lineAt(second int, text string) Line {
	return Line{startTime.Add(time.Duration(second) * time.Second), "stdout", text}
}

func endedSource(run string) Source {
	return Source{Run: run, Prefixes: []string{"logs/" + run + "/"}, Ended: startTime.Add(time.Hour)}
}

// readAll formats the lines of a selection, starting at position from.
func readAll(t testing.TB, s *Selection, from uint64) string {
	t.Helper()
	lines, err := s.Read(t.Context(), from, 1000)
	if err != nil {
		t.Fatal(err)
	}
	var all []string
	for _, line := range lines {
		all = append(all, fmt.Sprintf("%d:%s", line.Number, line.Text))
	}
	return strings.Join(all, " ")
}

func TestLinesAreMergedByTime(t *testing.T) {
	w := newLogWriter(t)
	w.write("R/train/1/ps/0/1", lineAt(2, "b"), lineAt(5, "Error: e"))
	w.write("R/train/1/worker/0/1", lineAt(1, "a"), lineAt(3, "c"))
	w.write("R/train/1/worker/0/1", lineAt(4, "d"), lineAt(6, "f"))
	view, err := New(w.store, 1<<20).View(t.Context(), endedSource("R"))
	if err != nil {
		t.Fatal(err)
	}
	all := view.Select(nil)
	if got := readAll(t, all, 1); got != "1:a 2:b 3:c 4:d 5:Error: e 6:f" {
		t.Errorf("got %s", got)
	}
	if got := readAll(t, all, 5); got != "5:Error: e 6:f" {
		t.Errorf("from 5: got %s", got)
	}
	ps := view.Select(func(id string) bool { return strings.Contains(id, "/ps/") })
	if got := readAll(t, ps, 1); got != "2:b 5:Error: e" || ps.Total != 2 || ps.Settled != 2 {
		t.Errorf("got %s, %d lines, %d settled", got, ps.Total, ps.Settled)
	}
	for number, want := range map[uint64]uint64{0: 1, 1: 1, 2: 1, 3: 2, 5: 2, 6: 3, 99: 3} {
		if got := ps.PositionOf(number); got != want {
			t.Errorf("number %d has position %d, want %d", number, got, want)
		}
	}
	if all.FirstError() != 5 || ps.FirstError() != 2 || all.PositionIn("R/train/1/worker/0/1", 3) != 6 {
		t.Errorf("errors at %d and %d, the last line at %d", all.FirstError(), ps.FirstError(), all.PositionIn("R/train/1/worker/0/1", 3))
	}
	for limit, want := range []string{"", "f", "df", "cdf", "acdf", "acdf"} {
		lines, first, err := view.Last(t.Context(), "R/train/1/worker/0/1", limit)
		got := ""
		for _, line := range lines {
			got += line.Text
		}
		if err != nil || got != want || first != uint64(4-len(want)) {
			t.Errorf("the last %d lines are %q from %d, want %q: %v", limit, got, first, want, err)
		}
	}
	if p := view.Processes(); p[0].TaskID != "R/train/1/worker/0/1" || p[0].Lines != 4 {
		t.Errorf("the first process is %+v", p[0])
	}
}

func TestSettledNumbersAreStable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLogWriter(t)
		logs := New(w.store, 1<<20)
		source := Source{Run: "R", Prefixes: []string{"logs/R/"}}
		current := func() *Selection {
			time.Sleep(minPollInterval)
			view, err := logs.View(t.Context(), source)
			if err != nil {
				t.Fatal(err)
			}
			return view.Select(nil)
		}
		now := func(text string) Line { return Line{time.Now(), "stdout", text} }
		late := now("late")
		time.Sleep(time.Millisecond)
		w.write("R/a/1/command/0/1", now("first"))
		if got := current(); readAll(t, got, 1) != "1:first" || got.Settled != 0 {
			t.Errorf("got %s, %d settled", readAll(t, got, 1), got.Settled)
		}
		w.write("R/b/1/command/0/1", late)
		if got := current(); readAll(t, got, 1) != "1:late 2:first" {
			t.Errorf("a slightly late line must be ordered by time: got %s", readAll(t, got, 1))
		}
		veryLate := now("very late")
		time.Sleep(time.Millisecond)
		w.write("R/a/1/command/0/1", now("second"))
		time.Sleep(settleTime)
		if got := current(); got.Settled != 3 {
			t.Errorf("%d lines are settled, want 3", got.Settled)
		}
		w.write("R/b/1/command/0/1", veryLate)
		if got := readAll(t, current(), 1); got != "1:late 2:first 3:second 4:very late" {
			t.Errorf("a line that arrives after others have settled must be appended: got %s", got)
		}
		source.Ended = time.Now()
		if got := current(); got.Settled != 4 {
			t.Errorf("%d lines are settled at the end, want 4", got.Settled)
		}
	})
}

// The index must answer every query like a sorted list of all lines.
func TestIndexMatchesSortedList(t *testing.T) {
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 7))
		w := newLogWriter(t)
		type line struct {
			Line
			task string
			at   int
		}
		var all []line
		numTasks := 1 + random.IntN(6)
		for task := range numTasks {
			id := fmt.Sprintf("R/s/1/worker/%d/1", task)
			now, n := random.IntN(50), 0
			for range random.IntN(4) {
				var chunk []Line
				for range 1 + random.IntN(40) {
					now += random.IntN(3)
					l := lineAt(now, []string{"plain", "with \"quotes\"\n", "Grüße", "<b> ÄRGER", "x\\n"}[random.IntN(5)])
					chunk = append(chunk, l)
					all = append(all, line{l, id, n})
					n++
				}
				w.write(id, chunk...)
			}
		}
		view, err := New(w.store, 1<<20).View(t.Context(), endedSource("R"))
		if err != nil {
			t.Fatal(err)
		}
		order := make(map[string]int)
		for i, p := range view.Processes() {
			order[p.TaskID] = i
		}
		slices.SortStableFunc(all, func(a, b line) int { return cmp.Or(a.Time.Compare(b.Time), order[a.task]-order[b.task], a.at-b.at) })
		isSelected := func(id string) bool { return strings.HasSuffix(id, fmt.Sprintf("/%d/1", seed%uint64(numTasks))) }
		for _, match := range []func(string) bool{nil, isSelected} {
			want, numbers := all, make(map[int]int)
			if match != nil {
				want = nil
			}
			for i, l := range all {
				if match != nil && match(l.task) {
					numbers[len(want)] = i + 1
					want = append(want, l)
				}
			}
			s := view.Select(match)
			from, limit := random.IntN(len(want)+2), random.IntN(50)
			got, err := s.Read(t.Context(), uint64(from), limit)
			if err != nil || s.Total != uint64(len(want)) {
				t.Fatalf("seed %d: %d lines, want %d: %v", seed, s.Total, len(want), err)
			}
			first := max(from-1, 0)
			if len(got) != min(limit, max(len(want)-first, 0)) {
				t.Fatalf("seed %d: %d lines from %d of %d, want at most %d", seed, len(got), from, len(want), limit)
			}
			for i, l := range got {
				w := want[first+i]
				if l.Line != w.Line || l.TaskID != w.task || (match != nil && int(l.Number) != numbers[first+i]) || s.PositionOf(l.Number) != uint64(first+i+1) || s.PositionIn(w.task, uint64(w.at)) != uint64(first+i+1) {
					t.Fatalf("seed %d: line %d is %+v, want %+v", seed, first+i, l, w)
				}
			}
			for _, text := range []string{"n", "quotes", "\"", "\n", "ärger", "Ä", "\\n", "<", "P"} {
				var wantPositions []uint64
				for i, l := range want {
					if strings.Contains(l.Text, text) || (strings.ToLower(text) == text && strings.Contains(strings.ToLower(l.Text), text)) {
						wantPositions = append(wantPositions, uint64(i+1))
					}
				}
				total, positions, err := s.Search(t.Context(), text, 20)
				if err != nil || total != uint64(len(wantPositions)) || !slices.Equal(positions, wantPositions[:min(len(wantPositions), 20)]) {
					t.Fatalf("seed %d: %q matches %d lines, %v; want %d, %v: %v", seed, text, total, positions, len(wantPositions), wantPositions, err)
				}
			}
		}
	}
}

func TestLogsEvictLeastRecentlyUsed(t *testing.T) {
	w := newLogWriter(t)
	logs := New(w.store, 1000)
	for i := range 20 {
		run := fmt.Sprintf("R%d", i)
		w.write(run+"/a/1/command/0/1", lineAt(1, "x"))
		if _, err := logs.View(t.Context(), endedSource(run)); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(logs.logs); n == 0 || n > 5 || n != len(logs.lru) || n != len(logs.size) {
		t.Errorf("%d logs are kept, %d in order, %d by size", n, len(logs.lru), len(logs.size))
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"t":"2026-03-01T12:00:00.5Z","s":"stdout","m":"a \"b\""}` + "\n" + `{"t":"2026-03-01T12:00:00Z","s":"stderr","m":"x"}`))
	f.Add([]byte("{\"t\":\"2026-03-01T12:00:00Z\",\"s\":\"stderr\",\"m\":\"\x01\"}\nrest"))
	f.Fuzz(func(t *testing.T, chunk []byte) {
		var lines []Line
		allocs.Limit(t, len(chunk), 1000, func() { lines = Decode(chunk) })
		times, _ := scan(chunk)
		if len(times) != len(lines) {
			t.Fatalf("%d times of %d lines", len(times), len(lines))
		}
		newNeedle("x").matchLines(chunk, 0)
		for _, from := range []int{0, len(lines) / 2, max(len(lines)-1, 0)} {
			// In a run of corrupt lines, only the first is guaranteed to get the same time.
			equal := func(a, b Line) bool { return a.Text == b.Text && a.Stream == b.Stream }
			if part := decodePart(chunk, from, len(lines)); !slices.EqualFunc(part, lines[from:], equal) {
				t.Errorf("from line %d there are %v, want %v", from, part, lines[from:])
			}
		}
	})
}

// BenchmarkMillionLines measures indexing, paging and searching a log with a million lines.
func BenchmarkMillionLines(b *testing.B) {
	store, err := blob.Open(b.Context(), "file://"+b.TempDir())
	if err != nil {
		b.Fatal(err)
	}
	defer store.Close()
	w := &logWriter{b, store, make(map[string]int)}
	for chunk := range 1000 {
		lines := make([]Line, 1000)
		for i := range lines {
			lines[i] = Line{startTime.Add(time.Duration(chunk*1000+i) * time.Millisecond), "stdout", fmt.Sprintf("epoch %d step %d loss %.6f accuracy %.6f", chunk, i, 1/float64(i+1), 0.5)}
		}
		w.write(fmt.Sprintf("R/train/1/worker/%d/1", chunk%4), lines...)
	}
	b.Run("index", func(b *testing.B) {
		for b.Loop() {
			if _, err := New(store, 1<<30).View(b.Context(), endedSource("R")); err != nil {
				b.Fatal(err)
			}
		}
	})
	view, err := New(store, 1<<30).View(b.Context(), endedSource("R"))
	if err != nil {
		b.Fatal(err)
	}
	b.Run("page", func(b *testing.B) {
		for i := uint64(0); b.Loop(); i++ {
			if _, err := view.Select(nil).Read(b.Context(), i*7919%999_000, 200); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("search", func(b *testing.B) {
		for b.Loop() {
			if _, _, err := view.Select(nil).Search(b.Context(), "step 999 ", 10_000); err != nil {
				b.Fatal(err)
			}
		}
	})
}
