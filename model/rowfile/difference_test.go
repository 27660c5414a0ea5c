package rowfile

import (
	"bytes"
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/weir-ml/weir/model/sparse"
)

// files is a store.
type files map[string][]byte

func (s files) get(key string, _ int64) ([]byte, error) {
	if s[key] == nil {
		return nil, os.ErrNotExist
	}
	return s[key], nil
}

// write stores rows of two values as n whole files.
func (s files) write(dir string, rows map[uint64][2]float32, n int) *Table {
	t, all := &Table{Dimension: 2}, slices.Sorted(maps.Keys(rows))
	for i := range n {
		first, end := sparse.Cut(all, n, i)
		var values []float32
		for _, key := range all[first:end] {
			values = append(values, rows[key][0], rows[key][1])
		}
		s[dir+"/"+t.Name(i)] = must(Encode(all[first:end], values, 2))
		t.Files = append(t.Files, must(Describe(s[dir+"/"+t.Name(i)])))
	}
	return t
}

// A table that is stored as a difference has the files and the rows of one that is stored whole.
func TestDifferenceEqualsTheWholeTable(t *testing.T) {
	for seed := range uint64(200) {
		r, store, rows := rand.New(rand.NewPCG(seed, 1)), make(files), make(map[uint64][2]float32)
		keys := []uint64{0, math.MaxUint64}
		for range r.IntN(60) {
			keys = append(keys, r.Uint64())
		}
		change := func() {
			for _, key := range keys {
				switch r.IntN(8) {
				case 0:
					delete(rows, key)
				case 1, 2: // Some files fit in 16 bits, and negative zero is a change.
					rows[key] = [2]float32{float32(r.IntN(3)), float32(math.Copysign(0, r.NormFloat64()))}
				case 3:
					rows[key] = [2]float32{float32(seed%2) * r.Float32()}
				}
			}
		}
		change()
		change()
		base := store.write("m/base", rows, 1+r.IntN(5))
		change()
		whole := store.write("m/whole", rows, 1+r.IntN(5))

		next := &Table{Dimension: 2, Files: whole.Files, Difference: &Difference{Base: "base", BaseFiles: base.Files}}
		var layers Layers
		var set Set
		for i := range whole.Files {
			set = append(set, must(whole.Open(i, store["m/whole/"+whole.Name(i)])))
			changes := must(Diff(set[i], base.Range(store.get, "m/base", i, len(whole.Files))))
			next.Difference.Changes = append(next.Difference.Changes, StoredOf(changes))
			store["m/next/"+StoredOf(changes).Name()] = changes
			layers.Changes = append(layers.Changes, must(next.OpenChanges(i, changes)))
			if _, content, err := next.Read(store.get, "m/next", i); err != nil || !bytes.Equal(content, store["m/whole/"+whole.Name(i)]) {
				t.Fatalf("seed %d: file %d is not rebuilt: %v", seed, i, err)
			}
		}
		for i := range base.Files {
			layers.Base = append(layers.Base, must(base.Open(i, store["m/base/"+base.Name(i)])))
		}
		got, want := make([]float32, 2*len(keys)), make([]float32, 2*len(keys))
		var unknown, wantUnknown []int
		err := errors.Join(layers.ReadRows(t.Context(), got, keys, func(i int) { unknown = append(unknown, i) }),
			set.ReadRows(t.Context(), want, keys, func(i int) { wantUnknown = append(wantUnknown, i) }))
		if err != nil || !slices.Equal(got, want) || !slices.Equal(unknown, wantUnknown) {
			t.Fatalf("seed %d: the lookups differ: %v", seed, err)
		}

		stored := next.Keys("m/next")
		damaged := store[stored[r.IntN(len(stored))]]
		damaged[r.IntN(len(damaged))] ^= 1
		for i := range next.Files {
			_, _, readErr := next.Read(store.get, "m/next", i)
			err = errors.Join(err, readErr)
		}
		if !errors.Is(err, ErrDamaged) {
			t.Fatalf("seed %d: after a flipped bit, got %v", seed, err)
		}
	}
}

// A description must not reach the files of another model, which may belong to another team.
func TestABaseIsASibling(t *testing.T) {
	for base, want := range map[string][]string{"0a-rows": {"models/m/0a-rows"}, "../other/0a": nil, "..": nil, "": nil} {
		if got := BaseDirs("models/m/1b", []byte(`{"row_files": {"difference": {"base": "`+base+`"}}}`)); !slices.Equal(got, want) {
			t.Errorf("base %q: got %v, want %v", base, got, want)
		}
		table := make(files).write("", nil, 1)
		table.Difference = &Difference{Base: base, BaseFiles: table.Files, Changes: []Stored{StoredOf(nil)}}
		if _, err := table.Digest(); (err == nil) != (want != nil) {
			t.Errorf("base %q: got error %v", base, err)
		}
	}
}

func FuzzParseChanges(f *testing.F) {
	f.Add(must(Append(append([]byte{1}, make([]byte, 15)...), []uint64{7}, []float32{1, 2}, nil, 2)))
	f.Fuzz(func(t *testing.T, content []byte) {
		if c, err := parseChanges(content); err == nil && 8*(len(c.removed)+len(c.rows.keys)) >= len(content) {
			t.Errorf("%d bytes have %d removed keys and %d rows", len(content), len(c.removed), len(c.rows.keys))
		}
	})
}
