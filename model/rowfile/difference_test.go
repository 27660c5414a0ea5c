package rowfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path"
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

// open returns the opened pieces of a part.
func (s files) open(stack Stack, part Part) (opened []*Changes) {
	for _, piece := range stack.Pieces(part) {
		opened = append(opened, must(piece.Open(s[piece.Key])))
	}
	return opened
}

// export stores rows as n files on a stack, as the operator does. It returns the table and the bytes that it has stored. The
// whole files are in the directory "whole".
func (s files) export(dir string, rows map[uint64][2]float32, n int, stack Stack, maxLayers int) (*Table, int64) {
	t := s.write("whole", rows, n)
	layer := func(levels int) (changes []Stored) {
		for i := range n {
			content := must(Diff(must(Parse(s["whole/"+t.Name(i)])), Lowest(s.open(stack, Part{i, n}), levels), Part{i, n}))
			changes = append(changes, StoredOf(content))
			s[dir+"/"+changes[i].Name()] = content
		}
		return changes
	}
	levels := 0
	if len(stack) > 0 && stack.Suits(2, n) {
		levels = stack.LevelsToKeep(maxLayers, t.Bytes(), func(levels int) int64 { return Stack{{files: layer(levels)}}.Bytes() })
	}
	if levels == 0 {
		return s.write(dir, rows, n), t.Bytes()
	}
	t.Difference = stack[:levels].Difference(layer(levels))
	return t, t.Stack(dir)[levels:].Bytes()
}

// Over any chain of days, a table that is stored in layers has the files of one that is stored whole, within the limits of a
// stack. A lost or damaged file of any level is an error.
func TestLayersEqualTheWholeTable(t *testing.T) {
	depths := make(map[int]bool)
	for seed := range uint64(30) {
		r, store, rows := rand.New(rand.NewPCG(seed, 1)), make(files), make(map[uint64][2]float32)
		keys, maxLayers, n := []uint64{0, math.MaxUint64}, []int{1, 3, MaxLayers}[seed%3], 1
		var stack Stack
		for day := range 24 {
			rarity := 4 << (r.IntN(4) + int(seed%2)*4)
			for range r.IntN(2+len(keys)/rarity) + max(1-day, 0)*int(seed%5)*400 {
				keys = append(keys, r.Uint64())
				rows[keys[len(keys)-1]] = [2]float32{}
			}
			for _, key := range keys {
				switch r.IntN(4 * rarity) {
				case 0:
					delete(rows, key)
				case 1, 2: // Some files fit in 16 bits, and negative zero is a change.
					rows[key] = [2]float32{float32(r.IntN(3)), float32(math.Copysign(0, r.NormFloat64()))}
				case 3:
					rows[key] = [2]float32{float32(seed%2) * r.Float32()}
				}
			}
			dir := fmt.Sprint("m/", day)
			n = min(max(n+r.IntN(4)-1, 1), 2+int(seed%4))
			table, _ := store.export(dir, rows, n, stack, maxLayers)
			stack = table.Stack(dir)
			depths[len(stack)] = true
			if _, err := table.Digest(); err != nil || len(stack) > 1+maxLayers || 2*stack.Bytes() > 3*table.Bytes() {
				t.Fatalf("seed %d, day %d: %d levels with %d bytes hold a table of %d; error %v", seed, day, len(stack), stack.Bytes(), table.Bytes(), err)
			}
			for i := range n {
				if content, err := table.Read(store.get, dir, i); err != nil || !bytes.Equal(content, store["whole/"+table.Name(i)]) {
					t.Fatalf("seed %d, day %d: file %d is not rebuilt: %v", seed, day, i, err)
				}
			}
			checkLoss(t, r, store, table, dir)
		}
	}
	if !depths[1] || !depths[1+MaxLayers] {
		t.Errorf("the stacks had only the depths %v", depths)
	}
}

// checkLoss checks that the description of a table names the directory of a file that it needs, and that reading fails without it.
func checkLoss(t *testing.T, r *rand.Rand, store files, table *Table, dir string) {
	t.Helper()
	keys := table.Keys(dir)
	key := keys[r.IntN(len(keys))]
	if dirs := BaseDirs(dir, must(json.Marshal(map[string]any{"row_files": table}))); !slices.Contains(append(dirs, dir), path.Dir(key)) {
		t.Fatalf("%s needs %s, but keeps only %v", dir, key, dirs)
	}
	original := store[key]
	damaged := slices.Clone(original)
	damaged[r.IntN(len(damaged))] ^= 1
	for want, content := range map[error][]byte{ErrDamaged: damaged, os.ErrNotExist: nil} {
		store[key] = content
		var err error
		for i := range table.Files {
			_, readErr := table.Read(store.get, dir, i)
			err = errors.Join(err, readErr)
		}
		if !errors.Is(err, want) {
			t.Fatalf("%s without %s: got %v, want %v", dir, key, err, want)
		}
	}
	store[key] = original
}

func TestDaysStoreLittleMoreThanTheirChanges(t *testing.T) {
	for _, c := range []struct {
		days           int
		added, updated float64
		want           float64 // the most bytes per byte of changed rows
	}{{10, 0.15, 0.05, 1.05}, {20, 0.15, 0.05, 1.5}, {60, 0.01, 0.01, 3}} {
		r, store, rows := rand.New(rand.NewPCG(1, 2)), make(files), make(map[uint64][2]float32)
		var keys []uint64
		var stack Stack
		var stored, changed int64
		for day := range c.days + 1 {
			numAdded, numUpdated := int(c.added*float64(len(keys))), int(c.updated*float64(len(keys)))
			if day == 0 {
				numAdded = 6000
			}
			r.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
			for range numAdded {
				keys = append(keys, r.Uint64())
			}
			for _, key := range slices.Concat(keys[:numUpdated], keys[len(keys)-numAdded:]) {
				rows[key] = [2]float32{r.Float32(), r.Float32()}
			}
			dir := fmt.Sprint("m/", day)
			table, bytes := store.export(dir, rows, len(rows)/10_000+1, stack, MaxLayers)
			stack = table.Stack(dir)
			if day > 0 {
				stored, changed = stored+bytes, changed+TableBytes(int64(numAdded+numUpdated), 2)
			}
		}
		ratio := float64(stored) / float64(changed)
		t.Logf("%+v: stored %.2f times the changed rows", c, ratio)
		if ratio > c.want {
			t.Fail()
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
		table.Difference.Base, table.Difference.Layers = "2c", []Layer{{base, table.Difference.Changes}}
		dirs := BaseDirs("models/m/1b", must(json.Marshal(map[string]any{"row_files": table})))
		if _, err := table.Digest(); (err == nil) != (want != nil) || !slices.Equal(dirs[1:], want) {
			t.Errorf("layer %q: got %v, error %v", base, dirs, err)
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
