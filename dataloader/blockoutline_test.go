package dataloader

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/model/drift"
)

func fingerprintsOf(t *testing.T, open Opener, d Dataset, ignored ...string) (all []uint64) {
	t.Helper()
	if err := d.Fingerprints(t.Context(), open, ignored, func(fingerprint uint64) { all = append(all, fingerprint) }); err != nil {
		t.Fatal(err)
	}
	return all
}

// D26: only the drift baseline takes anything from the blocks.
func TestPassesReadOutlines(t *testing.T) {
	const outlineBytes = 14 // of a record, with its share of a header
	useSmallBlocks(t)
	random, files, store := rand.New(rand.NewPCG(1, 2)), new(memoryFiles), newMemoryBlocks()
	d := clicksOf(files.add("1.tsv", clicksTSV(random, 2*drift.SampleRecords)), files.add("2.tsv", clicksTSV(random, 5000)))
	parts, got := divideToJSON(t, files.open, d, &BlockCache{Store: store})
	if _, want := divideToJSON(t, files.open, d, nil); got != want {
		t.Errorf("got %.300s, want %.300s", got, want)
	}
	for name, pass := range map[string]func(*BlockCache){
		"fingerprints": func(cache *BlockCache) { fingerprintsOf(t, refuseFiles, parts.Train.WithBlocks(cache)) },
		"downsample": func(cache *BlockCache) {
			if _, err := parts.Train.WithBlocks(cache).Downsampled(t.Context(), refuseFiles, map[string]float64{"0": 0.5}, 1); err != nil {
				t.Fatal(err)
			}
		},
		"test set": func(cache *BlockCache) {
			tested := clicksOf(files.add("0.tsv", clicksTSV(random, 20)))
			tested.Test = d.Files
			divideToJSON(t, files.open, tested, cache)
		},
	} {
		cache := &BlockCache{Store: store}
		pass(cache)
		if limit := int64(outlineBytes * parts.Train.fileRecords()); cache.BytesFetched() > limit {
			t.Errorf("%s: fetched %d bytes, want at most %d", name, cache.BytesFetched(), limit)
		}
	}
}

// D26: a reader for which the stored fingerprints are wrong computes its own.
func TestFingerprintsThatOutlinesLack(t *testing.T) {
	useSmallBlocks(t)
	random, files := rand.New(rand.NewPCG(1, 2)), new(memoryFiles)
	content := ordersCSV(random, 500, "")
	positives := bytes.ReplaceAll(ordersCSV(random, 500, ""), []byte("\n0,"), []byte("\n1,"))
	sorted := slices.Concat(content, positives[bytes.IndexByte(positives, '\n')+1:])
	d := ordersOf(files.add("1.csv", content), files.add("2.csv", positives), files.add("3.csv", sorted))
	cache := &BlockCache{Store: newMemoryBlocks()}
	parts, _ := divideToJSON(t, files.open, d, cache)
	for name, change := range map[string]func(*Dataset){
		"nothing":    func(*Dataset) {},
		"classes":    func(d *Dataset) { d.Schema.Classes = []string{"1", "0"} },
		"categories": func(d *Dataset) { d.Schema.Categories = []string{"city", "user", "each(tags)"} },
		"features":   func(d *Dataset) { d.Schema.Features = d.Schema.Features[1:] },
	} {
		for _, ignored := range []string{"", "age"} {
			data := parts.Train
			change(&data)
			if !slices.Equal(fingerprintsOf(t, refuseFiles, data.WithBlocks(cache), ignored), fingerprintsOf(t, files.open, data, ignored)) {
				t.Errorf("the fingerprints differ with other %s, ignoring %q", name, ignored)
			}
		}
	}
}
