package worker

import (
	"context"
	"maps"
	"slices"

	"github.com/weir-ml/weir/job/trainspec"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

const (
	// maxUncountedBytes is the size up to which every key is assumed to get a row in every table, which saves a pass over
	// the records.
	maxUncountedBytes = 16 << 20
	// maxSampledKeys is the number of keys whose references are counted. Keys are hashes, so the lowest are a random sample.
	maxSampledKeys = 1 << 18
)

// estimateRows returns the memory of the embedding rows that the job creates from its data (S14).
func (o *objective) estimateRows(ctx context.Context, config *workflow.TrainConfig) (all shard.RowMemory, err error) {
	if len(o.model.Tables()) == 0 {
		return all, nil
	}
	job, err := trainspec.New(*config, o.plan.Seed, 0)
	if err != nil {
		return all, Permanent(err)
	}
	// Rows are live if they were used in the last steps, and expire up to an eighth late (S6).
	steps := o.versions() * o.perVersion()
	if ttl := uint64(config.Table.ExpireAfter); ttl > 0 {
		steps = min(steps, ttl+ttl/8)
	}
	passes := float64(steps) * float64(o.plan.Replicas*o.plan.Batch) / float64(o.plan.Records)
	if o.blocks == nil {
		all = o.rowsOfTable(job.Tables, passes)
	} else if all, err = o.rowsOfBlocks(ctx, job.Tables, passes); err != nil {
		return all, operator.DataError(err)
	}
	// These settings make the count an estimate, which must not refuse a job.
	if passes < 1 || config.Table.AdmitAfter > 1 || config.Table.ExpireAfter > 0 || config.Patience > 0 || o.plan.Skips != nil {
		all.Least = 0
	}
	return all, nil
}

// rowsOfTable returns the memory of the rows after a number of passes over o.table.
func (o *objective) rowsOfTable(tables []shard.Table, passes float64) (all shard.RowMemory) {
	for i := range tables {
		all = all.Plus(tables[i].RowMemory(uint64(len(o.keys())), 0))
	}
	admitsLate := slices.ContainsFunc(tables, func(t shard.Table) bool { return t.Spec.AdmitAfter > 1 })
	switch {
	case o.feed != nil || o.sampler != nil: // The keys of a stream are those of its first file, and negatives are drawn at random.
	case passes >= 1 && !admitsLate && len(o.model.Embeddings()) == 0:
		return all
	case all.Enough > maxUncountedBytes:
		return o.countRows(tables, passes)
	}
	return shard.RowMemory{Enough: all.Enough}
}

// rowsOfBlocks is rowsOfTable for o.blocks. It has only a sample of the keys in all records of the files.
func (o *objective) rowsOfBlocks(ctx context.Context, tables []shard.Table, passes float64) (all shard.RowMemory, err error) {
	sample, err := o.blocks.SampleKeys(ctx)
	if err != nil {
		return all, err
	}
	isUnbiased, share := sample.IsRandom, sample.Share*min(passes, 1)
	for i := range tables {
		uses := make(map[uint64]int)
		for _, l := range o.tableLookups() {
			if l.table == i {
				isUnbiased = isUnbiased && l.length == 0
				for key, n := range sample.Uses[l.category] {
					uses[key] += n
				}
			}
		}
		var rows, waiting float64
		for _, n := range slices.Sorted(maps.Values(uses)) {
			chance := 1 - power(1-share, n) // that the job uses the key
			if max(float64(n)*share, 1)*max(passes, 1) >= float64(tables[i].Spec.AdmitAfter) {
				rows += float64(sample.Scale * chance)
			} else {
				waiting += float64(sample.Scale * chance)
			}
		}
		all = all.Plus(tables[i].RowMemory(uint64(rows), uint64(waiting)))
	}
	// The margins are several times the error of the sample.
	all.Least, all.Enough = all.Least-all.Least/8, all.Enough+all.Enough/16
	if !isUnbiased {
		all.Least = 0
	}
	return all, nil
}

// power returns xⁿ by repeated squaring.
func power(x float64, n int) float64 {
	result := 1.0
	for ; n > 0; n, x = n/2, x*x {
		if n%2 == 1 {
			result *= x
		}
	}
	return result
}

// lookup is a category whose keys a model looks up in a table. A length of 0 keeps all values of a list.
type lookup struct{ table, category, length int }

func (o *objective) tableLookups() (lookups []lookup) {
	for i, e := range o.model.Embeddings() {
		lookups = append(lookups, lookup{e.Table, o.model.EmbeddedCategory(i), e.Length})
	}
	if lookups == nil {
		for category := range o.numCategories {
			lookups = append(lookups, lookup{category: category})
		}
	}
	return lookups
}

// countRows returns the memory of the rows after a number of passes over the records. For part of a pass, it reads the
// first records.
func (o *objective) countRows(tables []shard.Table, passes float64) (all shard.RowMemory) {
	numKeys := len(o.table.Keys())
	numSampled := min(numKeys, maxSampledKeys)
	scale := float64(numKeys) / float64(max(numSampled, 1))
	for i, references := range o.countReferences(int(min(passes, 1)*float64(o.table.Records())), numSampled) {
		var rows, waiting float64
		for _, n := range references {
			if n > 0 && float64(n)*max(passes, 1) >= float64(tables[i].Spec.AdmitAfter) {
				rows += scale
			} else if n > 0 {
				waiting += scale
			}
		}
		all = all.Plus(tables[i].RowMemory(uint64(rows), uint64(waiting)))
	}
	if numSampled < numKeys {
		all.Least -= all.Least / 16 // This is many times the error of the sample.
	}
	return all
}

// countReferences returns how often the first numRecords records look up each of the first numKeys keys, by table.
func (o *objective) countReferences(numRecords, numKeys int) [][]uint32 {
	lookups, numCategories := o.tableLookups(), o.numCategories
	references := make([][]uint32, len(o.model.Tables()))
	for i := range references {
		references[i] = make([]uint32, numKeys)
	}
	var b model.Batch
	var records []int
	for first := 0; first < numRecords; first += len(records) {
		records = records[:0]
		for r := first; r < min(first+o.plan.Batch, numRecords); r++ {
			records = append(records, r)
		}
		o.table.Batch(records, &b)
		for r := range records {
			for _, l := range lookups {
				from := r*numCategories + l.category
				to := from + 1
				if len(b.Bags) > 0 {
					from, to = int(b.Bags[from]), int(b.Bags[to])
				}
				if l.length > 0 {
					from = max(from, to-l.length)
				}
				for _, key := range b.Categories[from:to] {
					if counts := references[l.table]; int(key) < numKeys && counts[key] < 1<<31 {
						counts[key]++
					}
				}
			}
		}
	}
	return references
}
