package dataloader

import (
	"context"
	"errors"
	"maps"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/wait/readahead"
	"github.com/weir-ml/weir/model/drift"
)

// statistics is the state of a splitter after its training files. A later split of the same files followed by further ones
// continues from it (D23), so its result is the one of reading all files in order.
type statistics struct {
	Records, TrainRecords, ValidationRecords int
	TrainWeight                              float64

	Columns []columnStatistics // features and numeric labels
	Elapsed []elapsedStatistics
	// TaskSums has the sum and the weight of each of several labels.
	TaskSums [][2]float64

	Classes      map[string]int32
	Seen         []bool
	PerClass     []int
	ClassWeights []float64

	Summary fileSummary
	Sample  drift.SamplerState
}

type storedMoments struct {
	Mean, SumSquares float64
	Missing          int
}

type columnStatistics struct {
	Moments             storedMoments
	Slots               []float32
	Range               [4]float32 // of the training set, and of all records
	Count, AtMin, AtMax int
}

type elapsedStatistics struct {
	Seconds storedMoments
	Present float64
}

func (m moments) stored() storedMoments { return storedMoments{m.mean, m.sumSquares, m.missing} }

func (m storedMoments) restored() moments { return moments{m.Mean, m.SumSquares, m.Missing} }

// statisticsKeys returns the key of the statistics after each file. It returns nil if they cannot be stored.
func (s *splitter) statisticsKeys(files []File) (keys []string) {
	if !s.usesBlocks || s.training.DependsOnAllRecords() {
		return nil
	}
	digest := digestOf(s.training, s.Validation, s.Predict, s.Labels, s.NumberLabels, len(s.features))
	for _, f := range files {
		if f.cached == nil {
			return nil
		}
		digest = digestOf(digest, f.cached.decodings[0].dir)
		keys = append(keys, digest+"/statistics")
	}
	return keys
}

// saveStatistics stores the state of the splitter after the given files.
func (s *splitter) saveStatistics(ctx context.Context, files []File) {
	keys := s.statisticsKeys(files)
	if keys == nil {
		return
	}
	stats := &statistics{
		Records: s.records, TrainRecords: s.trainRecords, ValidationRecords: s.validationRecords, TrainWeight: s.trainWeight,
		Classes: s.classes.byName, Seen: s.seen, PerClass: s.perClass, ClassWeights: s.classWeights,
		Summary: fileSummary{Traits: s.traits, Spellings: s.spellings}, Sample: s.baselineSample.sampler.State(),
	}
	for i, e := range s.extents {
		stats.Columns = append(stats.Columns, columnStatistics{
			Moments: s.columns[i].stored(), Slots: e.slots, Range: [4]float32{e.min, e.max, e.lo, e.hi}, Count: e.count, AtMin: e.atMin, AtMax: e.atMax,
		})
	}
	for _, column := range s.elapsed {
		stats.Elapsed = append(stats.Elapsed, elapsedStatistics{column.seconds.stored(), column.present})
	}
	for _, sum := range s.taskSums {
		stats.TaskSums = append(stats.TaskSums, [2]float64{sum.sum, sum.weight})
	}
	_ = s.Blocks.save(ctx, keys[len(keys)-1], stats) // Without them, the next split reads all blocks.
}

// restoreStatistics continues from the stored statistics that cover the most files, completes the entries of those files, and
// returns their number.
func (s *splitter) restoreStatistics(ctx context.Context, open Opener, files []File) (numFiles int, err error) {
	keys := s.statisticsKeys(files)
	stats, numFiles, err := s.findStatistics(ctx, keys)
	if stats == nil {
		return 0, err
	}
	if err := s.completeFiles(ctx, open, files[:numFiles]); errors.Is(err, errNoIndex) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	_, _ = s.Blocks.Store.Touch(ctx, keys[numFiles-1]) // If they expire early, a later split reads all blocks.
	s.restore(stats)
	return numFiles, nil
}

// findStatistics returns the statistics of the last key that has any, or nil, and the number of files that they cover. It looks
// up as many keys at once as it has already missed, so that it rarely reads the statistics of a still earlier day.
func (s *splitter) findStatistics(ctx context.Context, keys []string) (_ *statistics, numFiles int, _ error) {
	const maxNewFiles, assumedBytes = 1000, 1 << 20
	limit := min(len(keys), maxNewFiles)
	for missed := 0; missed < limit; {
		last := len(keys) - 1 - missed
		read := func(ctx context.Context, i int) (*statistics, error) {
			stats := new(statistics)
			exists, err := s.Blocks.load(ctx, keys[last-i], stats)
			if !exists || len(stats.Columns) != len(s.columns) || len(stats.Elapsed) != len(s.elapsed) {
				return nil, err
			}
			return stats, nil
		}
		for stats, err := range readahead.InOrder(ctx, min(max(missed, 1), limit-missed), readahead.AtMost(assumedBytes), read) {
			if stats != nil || err != nil {
				return stats, len(keys) - missed, err
			}
			missed++
		}
	}
	return nil, 0, nil
}

var errNoIndex = errors.New("a file has no index")

// completeFiles has the effects that reading the files has, except on the statistics.
func (s *splitter) completeFiles(ctx context.Context, open Opener, files []File) error {
	if err := loadIndexes(ctx, files); err != nil {
		return err
	}
	indexes := make([]*fileIndex, len(files))
	for i, f := range files {
		var err error
		if indexes[i], err = f.cached.decodings[0].open(ctx, open, true); err != nil {
			return err
		} else if indexes[i].Irregular != "" || (s.BadRecords == 0 && len(indexes[i].Invalid.Indexes) > 0) {
			return errNoIndex
		}
	}
	for i, index := range indexes {
		f := &files[i]
		if err := index.Invalid.replay(f.Path, s.badRecords); err != nil {
			return err
		}
		f.Bytes, f.Records = index.Bytes, index.Records
		if index.IsEmpty && s.Empty != nil && !s.numericLabels {
			s.Empty(f.Path)
		}
		s.file = &tabular.Layout{Name: baseName(f.Path), Transcoder: &tabular.Transcoder{FirstLine: index.ForeignLine}, Joined: index.Joined}
		s.reportText()
	}
	return nil
}

func (s *splitter) restore(stats *statistics) {
	s.records, s.trainRecords, s.validationRecords, s.trainWeight = stats.Records, stats.TrainRecords, stats.ValidationRecords, stats.TrainWeight
	s.seen, s.perClass, s.classWeights = stats.Seen, stats.PerClass, stats.ClassWeights
	maps.Copy(s.classes.byName, stats.Classes)
	maps.Copy(s.traits, stats.Summary.Traits)
	maps.Copy(s.spellings, stats.Summary.Spellings)
	for i, c := range stats.Columns {
		e := &s.extents[i]
		s.columns[i] = c.Moments.restored()
		copy(e.slots, c.Slots)
		e.min, e.max, e.lo, e.hi = c.Range[0], c.Range[1], c.Range[2], c.Range[3]
		e.count, e.atMin, e.atMax = c.Count, c.AtMin, c.AtMax
	}
	for i, column := range stats.Elapsed {
		s.elapsed[i].seconds, s.elapsed[i].present = column.Seconds.restored(), column.Present
	}
	for _, sum := range stats.TaskSums {
		s.taskSums = append(s.taskSums, weightedSum{sum[0], sum[1]})
	}
	sample := &s.baselineSample
	if stats.Sample.Seen > 0 {
		sample.categories, sample.starts = sampledCategories(s.categories), make([]int, len(s.categories))
		sample.sampler.Restore(stats.Sample)
	}
}
