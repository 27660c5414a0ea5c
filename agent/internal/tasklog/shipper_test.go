package tasklog

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

func TestLinesDoNotDependOnWriteBoundaries(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := []byte(rapid.StringMatching(`([a-c]{0,5}\r?\n?){0,20}`).Draw(t, "text"))
		store := newFakeStore()
		s := Open(store, "logs/x", slog.New(slog.DiscardHandler), 0, 0, nil)
		l := s.newLineWriter("stdout")
		for rest := text; len(rest) > 0; {
			n := rapid.IntRange(1, len(rest)).Draw(t, "piece")
			if written, err := l.Write(rest[:n]); written != n || err != nil {
				t.Fatalf("Write = %d, %v", written, err)
			}
			rest = rest[n:]
		}
		l.finish()
		s.Close()
		var want []string
		for line := range strings.Lines(string(text)) {
			line = strings.TrimSuffix(line, "\n")
			want = append(want, "stdout: "+strings.TrimSuffix(line, "\r"))
		}
		if got := store.logLines("x"); !slices.Equal(got, want) {
			t.Fatalf("log of %q = %q, want %q", text, got, want)
		}
	})
}

func TestLongLinesAreSplit(t *testing.T) {
	store := newFakeStore()
	s := Open(store, "logs/x", slog.New(slog.DiscardHandler), 0, 0, nil)
	l := s.newLineWriter("stderr")
	text := bytes.Repeat([]byte{'x'}, 2*maxLineBytes+10)
	if _, err := l.Write(text); err != nil {
		t.Fatal(err)
	}
	l.finish()
	s.Close()
	var lengths []int
	for _, line := range store.logLines("x") {
		lengths = append(lengths, len(strings.TrimPrefix(line, "stderr: ")))
	}
	if want := []int{maxLineBytes, maxLineBytes, 10}; !slices.Equal(lengths, want) {
		t.Errorf("lengths = %v, want %v", lengths, want)
	}
}

// The task writes a line every 100 ms for ten minutes.
func TestLinesAreBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newFakeStore()
		s := Open(store, "logs/x", slog.New(slog.DiscardHandler), 0, 0, nil)
		l := s.newLineWriter("stdout")
		const lines = 10 * 600
		start := time.Now()
		for i := range lines {
			fmt.Fprintln(l, i)
			time.Sleep(100 * time.Millisecond)
			if i == 10 && len(store.objects) < 3 {
				t.Errorf("%d chunks after a second, too few to follow the log", len(store.objects))
			}
		}
		s.Close()
		if got := len(store.logLines("x")); got != lines {
			t.Errorf("%d lines are stored, want %d", got, lines)
		}
		if maxChunks := int(time.Since(start)/maxBatchDelay) + 250; len(store.objects) > maxChunks {
			t.Errorf("ten minutes of output made %d chunks, want at most %d", len(store.objects), maxChunks)
		}
	})
}

func TestFailingStoreDropsOldestLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newFakeStore()
		store.fail(errors.New("disk full"))
		s := Open(store, "logs/x", slog.New(slog.DiscardHandler), 0, 0, nil)
		l := s.newLineWriter("stdout")
		const lines = 100
		line := strings.Repeat("x", maxLineBytes-10)
		for i := range lines {
			fmt.Fprintln(l, i, line) // would block forever if it waited for the store
		}
		store.fail(nil)
		s.Close()

		stored := store.logLines("x")
		missing := 0
		for i, text := range stored {
			if _, err := fmt.Sscanf(text, "stderr: weir: %d log lines were dropped", &missing); err == nil {
				stored = slices.Delete(stored, i, i+1)
				break
			}
		}
		if missing == 0 || missing+len(stored) != lines {
			t.Errorf("%d lines are stored and %d counted as missing, want %d together", len(stored), missing, lines)
		}
		if last := stored[len(stored)-1]; !strings.HasPrefix(last, fmt.Sprintf("stdout: %d ", lines-1)) {
			t.Errorf("the last line is lost: the log ends with %.20q", last)
		}
	})
}

func TestCloseTimesOutWhenStoreFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newFakeStore()
		store.fail(errors.New("no route to host"))
		s := Open(store, "logs/x", slog.New(slog.DiscardHandler), 0, 0, nil)
		fmt.Fprintln(s.newLineWriter("stdout"), "last words")
		start := time.Now()
		s.Close()
		if elapsed := time.Since(start); elapsed > closeTimeout {
			t.Errorf("close took %v, want at most %v", elapsed, closeTimeout)
		}
	})
}

// The task writes more than the buffer holds while the store works.
func TestBackpressureLosesNoLines(t *testing.T) {
	store := newFakeStore()
	s := Open(store, "logs/x", slog.New(slog.DiscardHandler), 0, 0, nil)
	l := s.newLineWriter("stdout")
	const lines = 2000
	line := strings.Repeat("x", 1000)
	for i := range lines {
		fmt.Fprintln(l, i, line)
	}
	s.Close()
	if got := len(store.logLines("x")); got != lines {
		t.Errorf("%d lines are stored, want %d", got, lines)
	}
}

func TestGPUErrorIsForgottenOnceAProcessHasSurvivedIt(t *testing.T) {
	s := Open(newFakeStore(), "logs/x", slog.New(slog.DiscardHandler), 0, 0, nil)
	defer s.Close()
	l := s.newLineWriter("stderr")
	fmt.Fprint(l, "GPU is lost\n", strings.Repeat("CUDA error: unknown error\n", maxGPUErrorAge))
	if got := l.GPUError(); got != "GPU is lost" {
		t.Errorf("after the stack traces: got %q, want the first error", got)
	}
	fmt.Fprintln(l, "step 7")
	if got := l.GPUError(); got != "" {
		t.Errorf("after more output: got %q, want none", got)
	}
}
