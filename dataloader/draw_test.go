package dataloader

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

const dayRecords = 1000

// clickDays describes a split of one file per day. The feature id numbers the records of all days, and every fifth is a click.
func clickDays(files *memoryFiles, days ...int) Description {
	d := Description{Edition: edition.Newest, Label: "click", Ignore: []string{"buy"}, Holdout: 0.2, Normalize: "none", Seed: 5}
	for _, day := range days {
		content := []byte("id,click,buy\n")
		for id := day * dayRecords; id < (day+1)*dayRecords; id++ {
			content = fmt.Appendf(content, "%d,%s\n", id, []string{"1,1", "0,", "0,", "0,", "0,", "1,0", "0,", "0,", "0,", "0,"}[id%10])
		}
		d.Files = append(d.Files, files.add(fmt.Sprintf("day-%d.csv", day), content))
	}
	return d
}

// downsampledParts returns the sets of a split that keeps a quarter of the records without a click.
func downsampledParts(t *testing.T, files *memoryFiles, d Description) Parts {
	t.Helper()
	parts, err := Divide(t.Context(), files.open, d)
	if err != nil {
		t.Fatal(err)
	}
	if parts.Train, err = parts.Train.Downsampled(t.Context(), files.open, map[string]float64{"0": 0.25}, d.Seed); err != nil {
		t.Fatal(err)
	}
	return parts
}

// weightsByID returns the weight of each record of a dataset.
func weightsByID(t *testing.T, files *memoryFiles, d Dataset) map[int]float32 {
	t.Helper()
	table, err := Open(t.Context(), files.open, d)
	if err != nil {
		t.Fatal(err)
	}
	return weightsOfBatch(table.Block(0, table.Records()))
}

func weightsOfBatch(b model.Batch) map[int]float32 {
	weights := make(map[int]float32)
	for row, id := range b.Features {
		weights[int(id)] = 1
		if b.Weights != nil {
			weights[int(id)] = b.Weights[row]
		}
	}
	return weights
}

func TestSetsOfAFileDoNotDependOnOtherFiles(t *testing.T) {
	files := new(memoryFiles)
	setsOfDay2 := func(d Description) (sets [3][]int) {
		d.Validation = 0.1
		parts := downsampledParts(t, files, d)
		for i, set := range []Dataset{parts.Train, *parts.Validation, parts.Test} {
			ids := slices.Sorted(maps.Keys(weightsByID(t, files, set)))
			sets[i] = slices.DeleteFunc(ids, func(id int) bool { return id/dayRecords != 2 })
		}
		return sets
	}
	equal := func(a, b [3][]int) bool { return slices.EqualFunc(a[:], b[:], slices.Equal) }
	want := setsOfDay2(clickDays(files, 1, 2))
	if len(want[2]) < 160 || len(want[2]) > 240 {
		t.Errorf("the test set has %d of %d records", len(want[2]), dayRecords)
	}
	withoutDigests := clickDays(files, 0, 2)
	withoutDigests.Files[1].SHA256 = ""
	for i, d := range []Description{clickDays(files, 2, 3), clickDays(files, 0, 1, 2, 3), withoutDigests} {
		if !equal(setsOfDay2(d), want) {
			t.Errorf("window %d has other sets", i)
		}
	}
	// A single file is numbered like the first of several in earlier editions.
	earlier := clickDays(files, 2, 3)
	earlier.Edition = edition.SamplingByFile - 1
	if !equal(setsOfDay2(clickDays(files, 2)), setsOfDay2(earlier)) {
		t.Error("a single file or an earlier edition has changed its sets")
	}
}

func TestDownsampledDatasetSkipsPartsOfFiles(t *testing.T) {
	useSmallBlocks(t)
	files, cache := new(memoryFiles), &BlockCache{Store: newMemoryBlocks(), Threads: 1}
	for _, holdOut := range []string{"last", "random"} {
		d := clickDays(files, 0, 1, 2)
		d.HoldOut, d.Blocks = holdOut, cache
		train := downsampledParts(t, files, d).Train
		sampled, whole := weightsByID(t, files, train), weightsByID(t, files, train.BeforeDownsampling())
		for _, skip := range []int{0, 1, 320, 601, 999, 1000} {
			rest := train.Without([]int{dayRecords, skip, 0})
			first, sampledFrom := dayRecords+skip, dayRecords+rest.Files[1].sampledFrom()
			if holdOut == "last" && sampledFrom-first > dayRecords/fileParts {
				t.Errorf("skip %d: downsampling begins at %d", skip, sampledFrom)
			}
			want, wantWhole := make(map[int]float32), make(map[int]float32)
			for id := range whole {
				if id < first {
					continue
				}
				wantWhole[id] = 1
				if id < sampledFrom {
					want[id] = 1
				} else if sampled[id] > 0 {
					want[id] = sampled[id]
				}
			}
			if !maps.Equal(weightsByID(t, files, rest), want) || !maps.Equal(weightsByID(t, files, rest.BeforeDownsampling()), wantWhole) {
				t.Errorf("%s, skip %d: wrong records or weights", holdOut, skip)
			}
			blocks, err := rest.WithBlocks(cache).OpenBlocks(t.Context(), files.open)
			if blocks == nil {
				t.Fatal("no blocks: ", err)
			}
			records := make([]int, blocks.Records())
			for i := range records {
				records[i] = i
			}
			var batch model.Batch
			if _, err := blocks.Batch(records, &batch, nil); err != nil || !maps.Equal(weightsOfBatch(batch), want) {
				t.Errorf("%s, skip %d: the blocks have wrong records or weights: %v", holdOut, skip, err)
			}
			blocks.Close()
		}
	}
}

func TestSeveralLabelsAreDownsampledByTheFirst(t *testing.T) {
	files := new(memoryFiles)
	d := clickDays(files, 0, 1)
	want := weightsByID(t, files, downsampledParts(t, files, d).Train)
	d.Labels, d.Ignore = []string{"click", "buy"}, nil
	if !maps.Equal(weightsByID(t, files, downsampledParts(t, files, d).Train), want) {
		t.Error("a second label changes the sample")
	}
	d.Labels = []string{"buy", "click"}
	train := downsampledParts(t, files, d).Train
	got := weightsByID(t, files, train)
	for id := range weightsByID(t, files, train.BeforeDownsampling()) {
		if isZero := id%10 == 5; (!isZero && got[id] != 1) || (isZero && got[id] != 0 && got[id] != 4) {
			t.Fatalf("record %d has the weight %g", id, got[id])
		}
	}
}

func TestExcludingRemovesRecordsFromSetsAndTables(t *testing.T) {
	files := new(memoryFiles)
	d := clickDays(files, 0, 1)
	parts := downsampledParts(t, files, d)
	table, err := DescribeLike(t.Context(), files.open, d.Files, nil, parts.Train.Schema)
	if err != nil {
		t.Fatal(err)
	}
	for i, data := range []Dataset{parts.Train, parts.Test, table} {
		want := weightsByID(t, files, data)
		var marks []bool
		for _, id := range slices.Sorted(maps.Keys(want)) {
			marks = append(marks, id%3 == 0)
		}
		maps.DeleteFunc(want, func(id int, _ float32) bool { return id%3 == 0 })
		rest, err := data.Excluding(t.Context(), files.open, marks)
		if err != nil || !maps.Equal(weightsByID(t, files, rest), want) || rest.Name() == data.Name() {
			t.Errorf("dataset %d has wrong records, or its old name: %v", i, err)
		}
	}
}
