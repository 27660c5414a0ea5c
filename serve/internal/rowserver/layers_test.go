package rowserver

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/sparse"
)

// days is a store with the versions "m/0", "m/1" and so on, each of which adds a layer with 15% new keys. The last one is
// also stored whole, as "m/whole".
type days struct {
	blob.Store
	tables []*rowfile.Table
	keys   []uint64 // of the last version

	mu    sync.Mutex // guards reads
	reads []string
}

func (d *days) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	d.mu.Lock()
	d.reads = append(d.reads, key)
	d.mu.Unlock()
	return d.Store.Get(ctx, key, limit)
}

func storeDays(t testing.TB, numDays, firstRows int) *days {
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := blob.Open(t.Context(), "mem://")
	check(err)
	d, r := &days{Store: store}, rand.New(rand.NewPCG(1, 2))
	var stack rowfile.Stack
	var previous []*rowfile.Changes
	for day := range numDays {
		for range max(len(d.keys)*15/100, firstRows-len(d.keys)) {
			d.keys = append(d.keys, r.Uint64())
		}
		sparse.SortKeys(d.keys, nil)
		dir, table, n := fmt.Sprint("m/", day), &rowfile.Table{Dimension: dimension}, 3+day/2
		var files []*rowfile.Changes
		var layer []rowfile.Stored
		for i := range n {
			first, end := sparse.Cut(d.keys, n, i)
			var values []float32
			for _, key := range d.keys[first:end] {
				values = append(values, rowOf(key)...)
			}
			content, encodeErr := rowfile.Encode(d.keys[first:end], values, dimension)
			entry, describeErr := rowfile.Describe(content)
			f, err := rowfile.Parse(content)
			check(errors.Join(encodeErr, describeErr, err, store.Put(t.Context(), "m/whole/"+table.Name(i), content)))
			table.Files, files = append(table.Files, entry), append(files, rowfile.Overlay(f))
			name := table.Name(i)
			if day > 0 {
				content, err = rowfile.Diff(f, previous, rowfile.Part{Index: i, Count: n})
				layer = append(layer, rowfile.StoredOf(content))
				name = layer[i].Name()
			}
			check(errors.Join(err, store.Put(t.Context(), dir+"/"+name, content)))
		}
		table.Difference = stack.Difference(layer)
		d.tables, stack, previous = append(d.tables, table), table.Stack(dir), files
	}
	return d
}

func TestTheNextVersionDownloadsOnlyItsLayer(t *testing.T) {
	d := storeDays(t, 6, 500)
	cache, releaseEarlier := NewFileCache(t.TempDir(), d), func() {}
	for day, table := range d.tables {
		dir := fmt.Sprint("m/", day)
		d.reads = nil
		rows, release, err := cache.Open(t.Context(), dir, table, rowfile.Part{Count: 1})
		if err != nil {
			t.Fatal(err)
		}
		releaseEarlier()
		releaseEarlier = release
		if len(d.reads) != len(table.Files) || slices.ContainsFunc(d.reads, func(key string) bool { return !strings.HasPrefix(key, dir+"/") }) {
			t.Errorf("%s has read %v", dir, d.reads)
		}
		known := int64(len(d.keys))
		if err := rows.ReadRows(t.Context(), make([]float32, dimension*len(d.keys)), d.keys, func(int) { known-- }); err != nil || known != table.Rows() {
			t.Errorf("%s has %d rows, want %d; error %v", dir, known, table.Rows(), err)
		}
	}
	releaseEarlier()
	if left, _ := os.ReadDir(cache.dir); len(left) != 0 {
		t.Errorf("%d copies are left", len(left))
	}
}

func TestShardsRebuildTheirRowsFromLayers(t *testing.T) {
	d := storeDays(t, 6, 500)
	table := d.tables[5]
	for _, cache := range []*FileCache{NewFileCache("", d), NewFileCache(t.TempDir(), d)} {
		for shard := range 3 {
			rows, release, err := cache.Open(t.Context(), "m/5", table, rowfile.Part{Index: shard, Count: 3})
			if err != nil {
				t.Fatal(err)
			}
			first, end := sparse.Cut(d.keys, 3, shard)
			for _, key := range d.keys[first:end] {
				got := make([]float32, dimension)
				if err := rows.ReadRows(t.Context(), got, []uint64{key}, func(int) {}); err != nil || !slices.Equal(got, rowOf(key)) {
					t.Fatalf("shard %d: key %#x has the row %v; error %v", shard, key, got, err)
				}
			}
			release()
		}
	}
	if err := d.Delete(t.Context(), "m/2/"+d.tables[2].Difference.Changes[3].Name()); err != nil {
		t.Fatal(err)
	}
	cache := NewFileCache(t.TempDir(), d)
	_, _, err := cache.Open(t.Context(), "m/5", table, rowfile.Part{Count: 1})
	if left, _ := os.ReadDir(cache.dir); !errors.Is(err, blob.ErrNotFound) || len(left) != 0 {
		t.Errorf("without a layer: got %v, and %d copies are left", err, len(left))
	}
}

// BenchmarkLookup reads the rows of one table, which is stored whole and as ten layers.
func BenchmarkLookup(b *testing.B) {
	d, r := storeDays(b, 11, 500_000), rand.New(rand.NewPCG(3, 4))
	wanted := make([]uint64, 200_000)
	for i := range wanted {
		wanted[i] = d.keys[r.IntN(len(d.keys))] + uint64(r.IntN(4)/3) // A quarter are unknown.
	}
	for _, dir := range []string{"whole", "10"} {
		b.Run("version="+dir, func(b *testing.B) {
			table := *d.tables[10]
			if dir == "whole" {
				table.Difference = nil
			}
			rows, release, err := NewFileCache(b.TempDir(), d).Open(b.Context(), "m/"+dir, &table, rowfile.Part{Count: 1})
			if err != nil {
				b.Fatal(err)
			}
			defer release()
			dst := make([]float32, dimension*len(wanted))
			for b.Loop() {
				if err := rows.ReadRows(b.Context(), dst, wanted, func(int) {}); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(wanted)), "ns/key")
		})
	}
}
