package dataloader

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// blocksOf returns the blocks of files with the given numbers of records.
func blocksOf(t interface{ Fatal(...any) }, blockRecords int, selection *Selection, records ...int) *Blocks {
	d := Dataset{Schema: model.Schema{Edition: edition.Newest}, Decoding: &Decoding{BlockRecords: blockRecords}, Selection: selection}
	for _, n := range records {
		d.Files = append(d.Files, File{Records: n})
	}
	b, err := d.locateBlocks(context.Background(), refuseFiles)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// D24: an epoch uses every record once, in steps of the usual sizes, although hold-outs and files make blocks unequal.
func TestBlockShuffleUsesEveryRecordOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		selection := &Selection{Seed: 1, Holdout: rapid.SampledFrom([]float64{0, 0.2, 0.9}).Draw(t, "holdout")}
		files := rapid.SliceOfN(rapid.IntRange(0, 1500), 1, 4).Draw(t, "files")
		blocks := blocksOf(t, rapid.IntRange(1, 64).Draw(t, "block"), selection, append(files, 100)...)
		plain := Plan{
			Records: blocks.Records(), Replicas: rapid.IntRange(1, 20).Draw(t, "replicas"), Batch: rapid.IntRange(1, 100).Draw(t, "batch"), Epochs: 2,
			Seed: rapid.Uint64().Draw(t, "seed"),
		}
		p, uses := plain, make([]int, plain.Records)
		p.Blocks = blocks
		for step := range p.Steps() {
			for replica := range p.Replicas {
				records := p.Draw(nil, step, replica)
				if want := len(plain.Draw(nil, step, replica)); len(records) != want {
					t.Fatalf("step %d, replica %d: %d records, want %d", step, replica, len(records), want)
				}
				for _, r := range records {
					uses[r]++
				}
			}
			if epoch := p.Epoch(step); p.Epoch(step+1) != epoch && (slices.Min(uses) != epoch+1 || slices.Max(uses) != epoch+1) {
				t.Fatalf("after epoch %d, records have %d to %d uses", epoch, slices.Min(uses), slices.Max(uses))
			}
		}
	})
}

// D24: each step represents the whole dataset, even if that is sorted by its label.
func TestBlockShuffleMixesSortedData(t *testing.T) {
	for _, replicas := range []int{1, 4, 32} {
		blocks := blocksOf(t, 256, nil, 300_000)
		p := Plan{Records: blocks.Records(), Replicas: replicas, Batch: 2048 / replicas, Epochs: 1, Seed: 3, Blocks: blocks}
		for step := range p.Steps() - 1 {
			positives := 0
			for replica := range replicas {
				positives += len(slices.DeleteFunc(p.Draw(nil, step, replica), func(record int) bool { return record >= p.Records/4 }))
			}
			if share := float64(positives) / 2048; share < 0.17 || share > 0.33 {
				t.Fatalf("%d replicas, step %d: %.2f of the records are from the first quarter", replicas, step, share)
			}
		}
	}
}

// Stored digests depend on this order.
func TestBlockShuffleIsStable(t *testing.T) {
	blocks := blocksOf(t, 64, &Selection{Seed: 1, Holdout: 0.2}, 30_000, 5000)
	p := Plan{Records: blocks.Records(), Replicas: 4, Batch: 3, Epochs: 2, Seed: 7, Blocks: blocks}
	if got, want := slices.Concat(p.Draw(nil, 0, 0), p.Draw(nil, p.Steps()-100, 3)), []int{7278, 18751, 2442, 7243, 18624, 11684}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// D25: a worker fetches each block of its replicas once, and no others, whatever selects the records.
func TestReplicaFetchesOnlyItsShare(t *testing.T) {
	useSmallBlocks(t)
	progressBlocks = 1000
	files, store := new(memoryFiles), newMemoryBlocks()
	file := files.add("1.csv", ordersCSV(rand.New(rand.NewPCG(1, 2)), 20_000, ""))
	whole := &BlockCache{Store: store}
	all, _ := divideToJSON(t, files.open, ordersOf(file), &BlockCache{Store: store})
	mustOpen(t, refuseFiles, all.Train.WithBlocks(whole))
	for name, c := range map[string]struct {
		stratify, inOrder bool
		downsample        map[string]float64
		share             float64
	}{
		"shuffled":    {share: 0.25},
		"file order":  {inOrder: true, share: 1},
		"stratified":  {stratify: true, share: 0.25},
		"downsampled": {downsample: map[string]float64{"0": 0.2, "1": 0.3}, share: 0.25},
	} {
		t.Run(name, func(t *testing.T) {
			d := ordersOf(file)
			d.Stratify = c.stratify
			parts, _ := divideToJSON(t, files.open, d, &BlockCache{Store: store})
			data, cache := parts.Train, &BlockCache{Store: store}
			if c.downsample != nil {
				var err error
				if data, err = data.WithBlocks(&BlockCache{Store: store}).Downsampled(t.Context(), refuseFiles, c.downsample, 1); err != nil {
					t.Fatal(err)
				}
			}
			table, err := data.WithBlocks(cache).OpenBlocks(t.Context(), refuseFiles)
			if err != nil {
				t.Fatal(err)
			}
			defer table.Close()
			p := Plan{Records: data.Records, Replicas: 4, Batch: 2, Epochs: 1, Seed: 1, Blocks: table.Blocks, InOrder: c.inOrder}
			table.Reserve(p, 1)
			var ahead Lookahead
			var b model.Batch
			for step := range p.Steps() {
				ahead.Advance(table, p, step, 2)
				if _, err := table.Batch(p.Draw(nil, step, 2), &b, nil); err != nil {
					t.Fatal(err)
				}
			}
			share := float64(cache.BytesFetched()) / float64(whole.BytesFetched())
			if share < 0.9*c.share || share > 1.1*c.share || len(table.cached) > len(table.spans)/20 {
				t.Errorf("fetched %.3f of the dataset, and holds %d of %d blocks", share, len(table.cached), len(table.spans))
			}
		})
	}
}
