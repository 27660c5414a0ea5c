package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// inheritSkips makes a refit leave out, in all of its steps, the records that the original job skipped. The two jobs
// number their records differently, so the records are matched by their positions in the files.
func (o *objective) inheritSkips(ctx context.Context, step Step, config *workflow.TrainConfig) error {
	if config.Refit == nil || config.Fork == nil || config.Fork.Original == nil {
		return nil
	}
	skips := config.Fork.Original
	if len(skips.Steps)+len(skips.Records) == 0 {
		return nil
	}
	var data dataloader.Dataset
	if err := json.Unmarshal(config.Refit.TrainingData, &data); err != nil {
		return Permanent(fmt.Errorf("refit: decode the training set of the earlier model: %w", err))
	}
	data.Schema = config.Refit.Schema
	records, err := o.recordsOfSteps(ctx, step, data, skips.Steps)
	if err != nil {
		return err
	}
	for _, r := range skips.Records {
		records = append(records, r.Record-1)
	}
	omitted, err := dataloader.Renumber(ctx, step.Files.Of(data), data, step.Files.Of(config.Data), config.Data, records)
	if err != nil {
		return operator.DataError(fmt.Errorf("refit: find the records that the fork skips: %w", err))
	}
	own := config.Fork.Skips
	own.Omitted = omitted
	o.plan.Skips = &own
	return nil
}

var errSkipsMostRecords = errors.New("refit: it would leave out the records of the skipped steps, which are more than half of the training set; " +
	"skip fewer steps or single records, or export the model of the forked step instead")

// recordsOfSteps returns the indexes of the records that some training steps would have if the job trained on data.
func (o *objective) recordsOfSteps(ctx context.Context, step Step, data dataloader.Dataset, ranges []dataloader.StepRange) ([]int, error) {
	if len(ranges) == 0 {
		return nil, nil
	}
	earlier := objective{plan: o.plan}
	earlier.plan.Records, earlier.plan.Chunk, earlier.plan.Skips = data.Records, data.Chunk(), nil
	var err error
	if earlier.plan.Blocks, err = o.locateBlocks(ctx, step, data); err != nil {
		return nil, err
	}
	if group, isRanking := o.model.RankedWithin(); isRanking {
		table, release, err := operator.OpenTable(ctx, step, data)
		if err != nil {
			return nil, err
		}
		defer release()
		earlier.groups = table.GroupBy(group)
	}
	var records []int
	isListed := make([]bool, data.Records)
	for _, r := range ranges {
		for number := r.First; number <= r.Last; number++ {
			for _, record := range earlier.recordsOfStep(number - 1) {
				if !isListed[record] {
					isListed[record] = true
					records = append(records, record)
				}
			}
			if len(records) > data.Records/2 {
				return nil, Permanent(errSkipsMostRecords)
			}
		}
	}
	return records, nil
}

// recordsOfStep returns the indexes of the records of all replicas in training step t, counted from 0.
func (o *objective) recordsOfStep(t uint64) []int {
	batches := make([][]int, o.plan.Replicas)
	for index := range batches {
		batches[index] = o.recordsOf(&replica{index: index}, t)
	}
	return slices.Concat(batches...)
}
