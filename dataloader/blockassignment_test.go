package dataloader

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// downsampledOrders returns the downsampled training set of a split, with the cache still attached.
func downsampledOrders(t *testing.T, open Opener, d Description, share float64) Dataset {
	t.Helper()
	parts, err := Divide(t.Context(), open, d)
	if err != nil {
		t.Fatal(err)
	}
	train, err := parts.Train.Downsampled(t.Context(), open, map[string]float64{"0": share}, d.Seed)
	if err != nil {
		t.Fatal(err)
	}
	return train
}

// D20: the stored marks and counts of files change no result, however the files and the settings vary between splits.
func TestStoredDownsamplingEqualsParsing(t *testing.T) {
	useSmallBlocks(t)
	random, files, store := rand.New(rand.NewPCG(1, 2)), new(memoryFiles), newMemoryBlocks()
	var days []File
	for day := range 4 {
		days = append(days, files.add(fmt.Sprint(day, ".csv"), ordersCSV(random, 100+random.IntN(100), "")))
	}
	for range 150 {
		first := random.IntN(len(days))
		d, share := ordersOf(days[first:first+1+random.IntN(len(days)-first)]...), []float64{0.2, 0.5}[random.IntN(2)]
		d.Seed = random.Uint64N(2)
		[]func(){func() {}, func() { d.Holdout = 0.4 }, func() { d.HoldOut = "last" }, func() { d.Stratify = true }}[random.IntN(4)]()
		want := downsampledOrders(t, files.open, d, share)
		d.Blocks = &BlockCache{Store: store}
		got := downsampledOrders(t, files.open, d, share)
		if digestOf(got) != digestOf(want) {
			t.Fatalf("%+v: got %+v, want %+v", d, got.Files, want.Files)
		}
		if !d.Stratify {
			skip := []int{random.IntN(2) * 1000, random.IntN(50), 0, 0}
			got, want = got.Without(skip), want.Without(skip)
		}
		if want.Records > 0 {
			compareTables(t, mustOpen(t, files.open, want), mustOpen(t, files.open, got.WithBlocks(&BlockCache{Store: store})), random)
		}
		if random.IntN(20) == 0 {
			damage(random, store)
		}
	}
}

// D20: a downsampled split of one more file reads as many blocks after 30 files as after 3.
func TestDownsamplingReadsOnlyNewFiles(t *testing.T) {
	useSmallBlocks(t)
	fetchedAfter := func(days int) int64 {
		random, files, store := rand.New(rand.NewPCG(1, 2)), new(memoryFiles), newMemoryBlocks()
		added, d := files.add("99.csv", ordersCSV(random, 200, "")), ordersOf()
		for day := range days {
			d.Files = append(d.Files, files.add(fmt.Sprint(day, ".csv"), ordersCSV(random, 200, "")))
		}
		d.Blocks = &BlockCache{Store: store}
		downsampledOrders(t, files.open, d, 0.5)
		d.Files, d.Blocks = append(d.Files, added), &BlockCache{Store: store}
		downsampledOrders(t, files.open, d, 0.5)
		return d.Blocks.BytesFetched()
	}
	if few, many := fetchedAfter(3), fetchedAfter(30); few != many {
		t.Errorf("fetched %d bytes of blocks after 3 files, and %d after 30", few, many)
	}
}
