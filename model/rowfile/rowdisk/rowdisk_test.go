package rowdisk

import (
	"bytes"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/sparse"
)

const dimension = 24

// randomRows returns unsorted rows that have one value of optimizer state. Only the bits of mask vary in a value.
func randomRows(r *rand.Rand, n int, mask uint32) *sparse.Rows {
	rows := &sparse.Rows{Width: dimension + 1}
	for range n {
		rows.Keys = append(rows.Keys, r.Uint64())
		for range dimension {
			rows.Values = append(rows.Values, math.Float32frombits(0x38800000|r.Uint32()&mask))
		}
		rows.Values = append(rows.Values, r.Float32())
	}
	return rows
}

func sourceOf(rows *sparse.Rows) Source {
	return func(yield func(*sparse.Rows, error) bool) { yield(rows, nil) }
}

func write(t testing.TB, rows *sparse.Rows, files, fanOut int) (table *rowfile.Table, contents [][]byte) {
	t.Helper()
	table = &rowfile.Table{Dimension: dimension}
	s := sorter{dir: t.TempDir(), dimension: dimension, files: files, fanOut: fanOut, emit: func(_ context.Context, _ int, content []byte) error {
		e, err := rowfile.Describe(content)
		table.Files, contents = append(table.Files, e), append(contents, slices.Clone(content))
		return err
	}}
	if err := s.sort(t.Context(), sourceOf(rows), 0, files); err != nil {
		t.Fatal(err)
	}
	return table, contents
}

type rowReader interface {
	ReadRows(ctx context.Context, dst []float32, keys []uint64, unknown func(int)) error
}

// checkRows looks up rows [first, end).
func checkRows(t *testing.T, r rowReader, rows *sparse.Rows, first, end int) {
	t.Helper()
	got := make([]float32, (end-first)*dimension)
	if err := r.ReadRows(t.Context(), got, rows.Keys[first:end], func(i int) { t.Errorf("row %d is unknown", first+i) }); err != nil {
		t.Fatal(err)
	}
	for i := range end - first {
		if !bytes.Equal(raw.Bytes(got[i*dimension:][:dimension]), raw.Bytes(rows.Row(first + i)[:dimension])) {
			t.Fatalf("row %d differs", first+i)
		}
	}
}

func TestFilesKeepEveryBitInTheNarrowestType(t *testing.T) {
	for dtype, mask := range map[string]uint32{"F16": 0x807fe000, "BF16": 0xc07f0000, "F32": 0x807fffff} {
		for _, shape := range []struct{ rows, files, fanOut int }{{50, 1, 2}, {5000, 3, maxBuckets}, {5000, 11, 2}, {20, 40, 3}} {
			rows := randomRows(rand.New(rand.NewPCG(1, uint64(mask))), shape.rows, mask)
			table, contents := write(t, rows, shape.files, shape.fanOut)
			var set rowfile.Set
			for i, content := range contents {
				f, err := table.Open(i, content)
				if err != nil {
					t.Fatal(err)
				}
				set = append(set, f)
				if len(f.Keys()) > 0 && !bytes.Contains(content, []byte(`"`+dtype+`"`)) {
					t.Errorf("%+v: file %d is not %s", shape, i, dtype)
				}
			}
			checkRows(t, set, rows, 0, shape.rows)
			var want sparse.Digest
			var h sparse.Hasher
			for i, key := range rows.Keys {
				h.Add(&want, key, rows.Row(i)[:dimension])
			}
			if got, err := table.Digest(); err != nil || got != want {
				t.Errorf("%s, %+v: digest %v (%v), want %v", dtype, shape, got, err, want)
			}
		}
	}
}

func TestDamagedOrAbsentFileIsAnError(t *testing.T) {
	rows := randomRows(rand.New(rand.NewPCG(3, 0)), 100, 0x7fffff)
	table, contents := write(t, rows, 2, 2)
	flipped := slices.Clone(contents[0])
	flipped[len(flipped)-1] ^= 1
	for name, content := range map[string][]byte{"flipped bit": flipped, "truncated": contents[0][:99], "other file": contents[1]} {
		if _, err := table.Open(0, content); !errors.Is(err, rowfile.ErrDamaged) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	slices.Reverse(table.Files)
	if _, err := table.Open(0, contents[1]); !errors.Is(err, rowfile.ErrDamaged) {
		t.Errorf("reordered entries: got %v", err)
	}
	if err := make(rowfile.Set, 2).ReadRows(t.Context(), make([]float32, dimension), rows.Keys[:1], func(int) {}); err == nil {
		t.Error("a lookup in a file that is not loaded succeeded")
	}
}

func TestCopyStreamsAgainOnlyForUnexpectedKeys(t *testing.T) {
	rows, passes := randomRows(rand.New(rand.NewPCG(4, 0)), 2000, 0x7fffff), 0
	c := &Copy{Rows: 1 << 19, Dimension: dimension, Dir: t.TempDir(), Source: func(context.Context) Source {
		passes++
		return sourceOf(rows)
	}}
	const absent = 12345
	c.Expect(append(rows.Keys[:100:100], absent))
	checkRows(t, c, rows, 0, 100)
	row, isUnknown := slices.Repeat([]float32{1}, dimension), false
	if err := c.ReadRows(t.Context(), row, []uint64{absent}, func(int) { isUnknown = true }); err != nil || !isUnknown || row[0] != 0 {
		t.Errorf("absent key: row %v, unknown %t, error %v", row, isUnknown, err)
	}
	kept := 0
	for _, f := range c.mapped.files {
		kept += len(f.Keys())
	}
	if passes != 1 || kept != 100 {
		t.Errorf("%d passes kept %d rows, want 1 and 100", passes, kept)
	}
	checkRows(t, c, rows, 50, 1000)
	checkRows(t, c, rows, 1000, 2000)
	if passes != 2 {
		t.Errorf("%d passes, want 2", passes)
	}
}

func TestErrorAtTheEndOfTheSourceEmitsNothing(t *testing.T) {
	rows, mismatch := randomRows(rand.New(rand.NewPCG(5, 0)), 100, 0), errors.New("digest mismatch")
	source := func(yield func(*sparse.Rows, error) bool) { _ = yield(rows, nil) && yield(nil, mismatch) }
	for files := 1; files <= 2; files++ {
		err := Sort(t.Context(), t.TempDir(), source, dimension, files, func(int, []byte) error { return errors.New("emitted") })
		if !errors.Is(err, mismatch) {
			t.Errorf("%d files: got %v", files, err)
		}
	}
}
