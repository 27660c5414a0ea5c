package dataloader

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/model"
)

// A dataset may have more ids than 32 bits can count. Its files repeat, so that they fit in memory.
func TestMoreIDsThanFit32Bits(t *testing.T) {
	soak.Only(t)
	const idsPerRecord, numFiles, batch = 250, 870, 512
	random, files := rand.New(rand.NewPCG(1, 2)), new(memoryFiles)
	var lines [3][]string
	var contents [3]File
	for i := range lines {
		for range 19_000 + 1001*i {
			ids := make([]string, idsPerRecord)
			for j := range ids {
				ids[j] = "i" + strconv.Itoa(random.IntN(1_000_000))
			}
			lines[i] = append(lines[i], fmt.Sprint(random.IntN(2), ",", strings.Join(ids, "|")))
		}
		contents[i] = files.add(fmt.Sprint(i, ".csv"), []byte("click,seen\n"+strings.Join(lines[i], "\n")))
	}
	cache := &BlockCache{Store: newMemoryBlocks(), Threads: runtime.GOMAXPROCS(0)}
	d := Description{Edition: edition.Newest, Label: "click", Classes: []string{"0", "1"}, Categories: []string{"each(seen)"}}
	for i := range numFiles {
		f := contents[i%3]
		f.Path = fmt.Sprintf("day%04d.csv", i)
		files.contents[f.Path], d.Files = files.contents[contents[i%3].Path], append(d.Files, f)
	}
	parts, _ := divideToJSON(t, files.open, d, cache)
	table, err := parts.Train.WithBlocks(cache).OpenBlocks(t.Context(), refuseFiles)
	if err != nil || table.Records()*idsPerRecord <= 1<<32 {
		t.Fatalf("%v with %d records", err, parts.Train.Records)
	}
	defer table.Close()
	p := Plan{Records: table.Records(), Replicas: 1, Batch: batch, Epochs: 1, InOrder: true}
	table.Reserve(p, 1)

	cycle, boundary := slices.Concat(lines[:]...), uint64(1<<32/idsPerRecord/batch)
	var b model.Batch
	var keys []uint64
	var heap []uint64
	for step := range p.Steps() {
		records := p.Draw(nil, step, 0)
		if keys, err = table.Batch(records, &b, keys); err != nil {
			t.Fatal(err)
		}
		if step != 1000 && step != p.Steps()-1 && (step+1 < boundary || step > boundary+1) {
			continue
		}
		for i, record := range records {
			label, list, _ := strings.Cut(cycle[record%len(cycle)], ",")
			var got, want []uint64
			for id := range strings.SplitSeq(list, "|") {
				want = append(want, documentedKey(id))
			}
			for _, index := range b.Categories[b.Bags[i]:b.Bags[i+1]] {
				got = append(got, keys[index])
			}
			if !slices.Equal(got, want) || fmt.Sprint(b.Labels[i]) != label {
				t.Fatalf("step %d, record %d: got label %d and keys %v, want %s and %v", step, record, b.Labels[i], got[:3], label, want[:3])
			}
		}
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		heap = append(heap, stats.HeapAlloc>>20)
	}
	t.Logf("%d ids; the heap has %v MiB", table.Records()*idsPerRecord, heap)
	if slices.Max(heap) > heap[0]+16 {
		t.Errorf("the heap grew: %v MiB", heap)
	}
}

// documentedKey computes the key of an id as docs/guides/models.md describes.
func documentedKey(id string) uint64 {
	x := xxhash.Sum64String("each(seen)") ^ xxhash.Sum64String(id)
	x = (x ^ x>>33) * 0xFF51AFD7ED558CCD
	x = (x ^ x>>33) * 0xC4CEB9FE1A85EC53
	return x ^ x>>33
}
