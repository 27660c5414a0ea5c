package rowdisk

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"math"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/sparse"
)

// referenceFile encodes one file of a table in memory.
func referenceFile(t *testing.T, rows *sparse.Rows, file, files int) []byte {
	t.Helper()
	var order []int
	for i, key := range rows.Keys {
		if sparse.Partition(key, files) == file {
			order = append(order, i)
		}
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(rows.Keys[a], rows.Keys[b]) })
	var keys []uint64
	var values []float32
	for _, i := range order {
		keys, values = append(keys, rows.Keys[i]), append(values, rows.Row(i)[:dimension]...)
	}
	content, err := rowfile.Encode(keys, values, dimension)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func TestFilesDependNeitherOnThreadsNorOnRepeatedRows(t *testing.T) {
	const files = 11
	for _, mask := range []uint32{0x807fe000, 0xc07f0000, 0x807fffff} {
		rows := randomRows(rand.New(rand.NewPCG(6, uint64(mask))), 5000, mask)
		for _, s := range []sorter{
			{threads: 1, fanOut: maxBuckets},
			{threads: 2, fanOut: maxBuckets},
			{threads: 3, fanOut: 4},
			{threads: 16, fanOut: 2},
			{threads: 2, fanOut: 4, mergesEqual: true},
		} {
			contents := make([][]byte, files)
			s.dir, s.dimension, s.files = t.TempDir(), dimension, files
			s.emit = func(_ context.Context, i int, content []byte) error {
				contents[i] = append(contents[i], content...)
				return nil
			}
			source := func(yield func(*sparse.Rows, error) bool) { _ = yield(rows, nil) && s.mergesEqual && yield(rows, nil) }
			if err := s.sort(t.Context(), source, 0, files); err != nil {
				t.Fatal(err)
			}
			for i, content := range contents {
				if !bytes.Equal(content, referenceFile(t, rows, i, files)) {
					t.Errorf("mask %#x, %d threads, fan-out %d: file %d differs", mask, s.threads, s.fanOut, i)
				}
			}
		}
	}
}

func sortAll(t *testing.T, c *Copy, emit Emit) error {
	files := rowfile.NumFiles(c.Rows, c.Dimension)
	return c.Sort(t.Context(), c.Source(t.Context()), rowfile.Span{End: files, Count: files}, 0, emit)
}

func TestThreadsDivideTheRowsOfASpan(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	const files, pieceRows = 7, 500
	rows := randomRows(rand.New(rand.NewPCG(10, 0)), 60*pieceRows, 0x807fffff)
	source := func(yield func(*sparse.Rows, error) bool) {
		piece := &sparse.Rows{Width: rows.Width} // It is reused, as that of a checkpoint is.
		for first := 0; first < len(rows.Keys); first += pieceRows {
			piece.Keys = append(piece.Keys[:0], rows.Keys[first:][:pieceRows]...)
			piece.Values = append(piece.Values[:0], rows.Values[first*rows.Width:][:pieceRows*rows.Width]...)
			if !yield(piece, nil) {
				return
			}
		}
	}
	for _, span := range [][2]int{{0, files}, {2, 5}, {3, 4}} {
		contents := make([][]byte, files)
		s := sorter{dir: t.TempDir(), dimension: dimension, files: files, fanOut: 2, threads: 4, emit: func(_ context.Context, i int, content []byte) error {
			contents[i] = append(contents[i], content...)
			return nil
		}}
		if err := s.sort(t.Context(), source, span[0], span[1]); err != nil {
			t.Fatal(err)
		}
		for i, content := range contents {
			if isInSpan := i >= span[0] && i < span[1]; isInSpan != bytes.Equal(content, referenceFile(t, rows, i, files)) {
				t.Errorf("files %v: file %d has %d bytes, or other rows", span, i, len(content))
			}
		}
	}
	s := sorter{dir: t.TempDir() + "/missing", dimension: dimension, files: files, fanOut: 2, threads: 4}
	if err := s.sort(t.Context(), source, 0, files); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want the error of the disk", err)
	}
}

func TestSortOfACopyServesLookups(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	rows := randomRows(rand.New(rand.NewPCG(7, 0)), 2000, 0x7fffff)
	for _, expected := range []int{100, len(rows.Keys)} {
		passes, full := 0, errors.New("the store is full")
		c := &Copy{Rows: 1 << 20, Dimension: dimension, Dir: t.TempDir(), Source: func(context.Context) Source {
			passes++
			return sourceOf(rows)
		}}
		if expected < len(rows.Keys) {
			c.ExpectOnly(rows.Keys[:expected])
		}
		if err := sortAll(t, c, func(context.Context, int, []byte) error { return full }); !errors.Is(err, full) {
			t.Fatalf("got %v, want the error of emit", err)
		}
		contents, wanted := make([][]byte, rowfile.NumFiles(c.Rows, dimension)), c.Wanted()
		if err := c.Keep(wanted, func(keep func(int, []byte) error) error {
			return sortAll(t, c, func(_ context.Context, i int, content []byte) error {
				contents[i] = slices.Clone(content)
				kept, err := wanted.ApplyToFile(content, dimension)
				return cmp.Or(err, keep(i, kept))
			})
		}); err != nil {
			t.Fatal(err)
		}
		kept := 0
		for i, content := range contents {
			kept += len(c.mapped.files[i].Keys())
			if !bytes.Equal(content, referenceFile(t, rows, i, len(contents))) {
				t.Errorf("file %d differs", i)
			}
		}
		checkRows(t, c, rows, 0, expected)
		if passes != 2 || kept > 2*expected {
			t.Errorf("%d expected keys: two sorts and a lookup took %d passes, and kept %d rows", expected, passes, kept)
		}
		checkRows(t, c, rows, 0, len(rows.Keys))
	}
}

func TestSortContinuesWhileAFileIsStored(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	rows := randomRows(rand.New(rand.NewPCG(9, 0)), 100, 0x7fffff)
	synctest.Test(t, func(t *testing.T) {
		c := &Copy{Rows: 1 << 20, Dimension: dimension, Dir: t.TempDir(), Source: func(context.Context) Source { return sourceOf(rows) }}
		start, files := time.Now(), rowfile.NumFiles(c.Rows, dimension)
		err := sortAll(t, c, func(context.Context, int, []byte) error {
			time.Sleep(time.Second)
			return nil
		})
		if rounds := int(time.Since(start) / time.Second); err != nil || rounds != (files+1)/2 {
			t.Errorf("%d files were stored in %d rounds, want two at a time; error %v", files, rounds, err)
		}
	})
}

func TestThreadsFitTheMemoryLimit(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(8))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for memory, want := range map[int64]int{64 << 20: 1, 256 << 20: 2, 1 << 30: 8, math.MaxInt64: 8} {
		debug.SetMemoryLimit(memory / 10 * 9) // as the agent does
		if got := Threads(); got != want {
			t.Errorf("%d bytes: got %d threads, want %d", memory, got, want)
		}
	}
}

func TestSortAllocatesOnlyTheBuffersOfItsThreads(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // It sorts two files per CPU.
	const pieces = 1000                             // 7 files of almost the full size
	r := rand.New(rand.NewPCG(8, 0))
	piece := randomRows(r, 1100, 0x7fffff)
	c := &Copy{Rows: int64(pieces * len(piece.Keys)), Dimension: dimension, Dir: t.TempDir(), Source: func(context.Context) Source {
		return func(yield func(*sparse.Rows, error) bool) {
			for range pieces {
				for i := range piece.Keys {
					piece.Keys[i] = r.Uint64()
				}
				if !yield(piece, nil) {
					return
				}
			}
		}
	}}
	c.ExpectOnly(nil)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if err := sortAll(t, c, func(context.Context, int, []byte) error { return nil }); err != nil {
		t.Fatal(err)
	}
	runtime.ReadMemStats(&after)
	const garbageBytes = 32 << 20 // headers of blocks
	if got := after.TotalAlloc - before.TotalAlloc; got > 2*threadBytes+garbageBytes {
		t.Errorf("two threads allocated %d MiB", got>>20)
	}
}
