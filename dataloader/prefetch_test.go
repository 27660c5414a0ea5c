package dataloader

import (
	"math/rand/v2"
	"testing"
	"unsafe"

	"github.com/weir-ml/weir/model"
)

// The test marks all prefetched memory, and checks that it covers the values of the records that are used.
func TestRecordsArePrefetched(t *testing.T) {
	const records, chunk = 5000, 8
	random := rand.New(rand.NewPCG(5, 6))
	file := writeFile(t, "films.csv", filmsCSV(records, random))
	for name, d := range map[string]Description{
		"numbers": {Label: "length", Predict: "number", Ignore: []string{"genres"}},
		"lists":   {Label: "stars", Categories: []string{"country", "each(genres)"}},
	} {
		t.Run(name, func(t *testing.T) {
			d.Files, d.Holdout = []File{file}, 0.1
			train, _, err := Describe(t.Context(), openFile, d)
			if err != nil {
				t.Fatal(err)
			}
			content := writeTable(t, train)
			table, err := Map(content)
			if err != nil {
				t.Fatal(err)
			}
			if table.ReadOnDemand(nil) {
				t.Error("a small table is read on demand")
			}
			fetched, calls := make([]bool, len(content)), 0
			index := func(memory []byte) int {
				return int(uintptr(unsafe.Pointer(unsafe.SliceData(memory))) - uintptr(unsafe.Pointer(&content[0])))
			}
			table.enablePrefetch(chunk, func(memory []byte) {
				calls++
				for i := range memory {
					fetched[index(memory)+i] = true
				}
			})
			check := func(b model.Batch) {
				t.Helper()
				for _, memory := range [][]byte{bytesOf(b.Features), bytesOf(b.Labels), bytesOf(b.Targets), bytesOf(b.Categories), bytesOf(b.Bags)} {
					for i := range memory {
						if !fetched[index(memory)+i] {
							t.Fatalf("byte %d of %d was not fetched", i, len(memory))
						}
					}
				}
			}
			var batch model.Batch
			for range 100 {
				r := random.IntN(table.Records())
				table.Batch([]int{r}, &batch)
				p := table.prefetcher
				table.prefetcher = nil // Inspect the record without prefetching it.
				b := table.Block(r, r+1)
				table.prefetcher = p
				check(b)
			}
			check(table.Block(100, 900))
			prevCalls := calls
			check(table.Block(100, 900))
			if calls != prevCalls {
				t.Errorf("%d ranges were prefetched again immediately", calls-prevCalls)
			}
			// After many other fetches, the chunks may have been evicted.
			table.prefetcher.count.Add(residentChunks)
			table.Block(100, 900)
			if calls == prevCalls {
				t.Error("old chunks were not prefetched again")
			}
		})
	}
}
