package operator

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/job/modelspec"
	"github.com/weir-ml/weir/job/warmstart"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/learned"
	"github.com/weir-ml/weir/workflow"
)

// Revision is the error with which a worker asks the coordinators to start its training job again in another way (E9).
type Revision struct{ *weirv1.JobRevision }

func (r Revision) Error() string { return r.Reason }

// CheckWarmStart compares a training job with what its base model has learned, and with the precedents of its chain. It
// returns nil if the job can train with its settings, and may return a Revision. Only the first processes of an attempt
// read any data for this.
func CheckWarmStart(ctx context.Context, step Step, config workflow.TrainConfig) error {
	c := &warmStartCheck{step: step, config: config, precedents: step.Spec.GetPrecedents()}
	_ = json.Unmarshal(config.From, &c.base) // warmstart.Open reports an invalid value.
	if c.precedents == nil || config.Data.Stream != nil || (c.base.Prefix == "" && len(c.precedents.Unlearned) == 0) {
		return nil
	}
	marker, err := modelspec.Key(step.Spec.GetTaskId(), []any{"checked", c.precedents.Attempt})
	if err != nil {
		return err
	}
	if _, err := blob.Stat(ctx, step.Store, marker); !errors.Is(err, blob.ErrNotFound) {
		return err
	}
	err = c.run(ctx)
	if _, isUndecided := errors.AsType[*learned.UndecidedError](err); isUndecided {
		return Permanent(fmt.Errorf("from: %w", err))
	} else if err != nil {
		return err
	}
	return step.Store.Put(ctx, marker, nil)
}

// RefuseWarmStart returns the error with which a job ends for a warmstart.ErrIncompatible.
func RefuseWarmStart(step Step, err error) error {
	if errors.Is(err, warmstart.ErrNothingNew) && step.Spec.GetPrecedents().GetMaySkip() {
		return Revision{&weirv1.JobRevision{Reason: "the data has no new records, so no model is trained", NothingNew: true}}
	}
	return Permanent(err)
}

// warmStartCheck holds the state of CheckWarmStart.
type warmStartCheck struct {
	step       Step
	config     workflow.TrainConfig
	precedents *weirv1.Precedents
	base       model.Trained
	// listed has the files that the base model lists, and settled those about which a revision has decided.
	listed, settled map[string]int
	// dropped holds the digests of the settled files that a user has dropped.
	dropped []string
	ledger  *learned.Ledger // nil if the base model has none
}

func (c *warmStartCheck) isListed(f dataloader.File) bool {
	_, isListed := c.listed[learned.DigestOf(f)]
	return isListed
}

func (c *warmStartCheck) isSettled(f dataloader.File) bool { return c.settled[learned.DigestOf(f)] > 0 }

func (c *warmStartCheck) run(ctx context.Context) (err error) {
	c.listed, c.settled = warmstart.Counts(c.base.History.Data), warmstart.Counts(c.config.Learned.Joined().Files)
	c.dropped = c.config.Learned.Joined().Dropped
	if c.base.Prefix != "" && c.step.hasLedger(c.config.Data) {
		if c.ledger, err = readLedger(ctx, c.step, c.base.Prefix); err != nil {
			return CheckpointError(err)
		}
	}
	if err := c.applyChoices(ctx); err != nil {
		return err
	}
	result, err := c.plan(ctx)
	if err != nil {
		return err
	}
	generations, err := c.generationsFrom(ctx, result)
	if err != nil {
		return err
	}
	isCumulative := learned.IsCumulative(c.config.Data.Files, c.isListed) || len(result.Recognized)+len(result.Corrected)+len(c.settled) > 0
	if err := cmp.Or(c.checkRejected(ctx, generations), c.checkUnlearned(ctx, isCumulative)); err != nil {
		return err
	}
	if len(result.Corrected) > 0 {
		return c.replayCorrections(ctx, result, generations)
	}
	if len(result.Recognized) == 0 {
		return nil
	}
	known, records := maps.Clone(c.settled), 0
	for i, leading := range result.Recognized {
		known[learned.DigestOf(c.config.Data.Files[i])] = leading
		records += leading
	}
	reason := fmt.Sprintf("the model has learned %s from other files, so this job skips them", humanize.Amount(records, "record"))
	if c.config.ChangedData == workflow.ChangedSkip {
		reason = fmt.Sprintf("this job skips %s in files that have changed", humanize.Amount(records, "record"))
	}
	for _, i := range result.Dropped {
		c.dropped = append(c.dropped, learned.DigestOf(c.config.Data.Files[i]))
		reason = fmt.Sprintf("%s has changed, but stays dropped; with 'changed_data: train', a dropped day is learned when it changes",
			learned.PlaceOf(c.config.Data.Files[i]).Name)
	}
	return c.revise(ctx, &weirv1.JobRevision{Reason: reason}, known)
}

// revise returns a Revision in which the job treats the given files as learned.
func (c *warmStartCheck) revise(ctx context.Context, revision *weirv1.JobRevision, known map[string]int) error {
	if len(known) == 0 {
		return Revision{revision}
	}
	encoded, err := json.Marshal(workflow.Learned{Files: warmstart.Entries(known), Dropped: c.dropped})
	if err != nil {
		return err
	}
	if revision.Learned, err = cas.New(c.step.Store).Pack(ctx, string(encoded)); err != nil {
		return err
	}
	return Revision{revision}
}

// plan compares the job's data with the ledger of the base model.
func (c *warmStartCheck) plan(ctx context.Context) (learned.Result, error) {
	if c.ledger == nil || c.config.Again {
		return learned.Result{}, nil
	}
	data, _, err := warmstart.ContinueData(&c.config, c.base)
	if err != nil {
		return learned.Result{}, nil // warmstart.Open reports it.
	}
	reader, err := newFileReader(ctx, c.step, data, c.base)
	if err != nil {
		return learned.Result{}, err
	}
	earlier := make(map[string]learned.Reader)
	readerOf := func(prefix string) (_ learned.Reader, err error) {
		if earlier[prefix] == nil {
			keeper := model.Trained{Prefix: prefix}
			if err = describeExported(ctx, c.step, &keeper); errors.Is(err, blob.ErrNotFound) {
				return nil, nil
			} else if err == nil {
				earlier[prefix], err = newFileReader(ctx, c.step, data, keeper)
			}
		}
		return earlier[prefix], err
	}
	return learned.Plan(c.ledger, learned.Data{
		Files: data.Files, Partial: data.Partial, IsListed: c.isListed, IsSettled: c.isSettled, Datasets: c.precedents.Datasets,
		Choice: c.config.ChangedData, Reader: reader, ReaderOf: readerOf,
	})
}

// generationsFrom returns the ledgers of the models that a replay of the corrections replaces, oldest first.
func (c *warmStartCheck) generationsFrom(ctx context.Context, result learned.Result) ([]*learned.Ledger, error) {
	if len(result.Corrected) == 0 {
		return nil, nil
	}
	generations, err := c.generationsUntil(ctx, func(l *learned.Ledger) bool { return l.Generation <= result.First })
	if generations == nil && err == nil {
		return nil, learned.CannotReplay(result.Corrected[0], "a version that has learned it since was removed")
	}
	if len(generations) > workflow.MaxReplayedJobs {
		return nil, learned.CannotReplay(result.Corrected[0], fmt.Sprintf("more than %d jobs have run since", workflow.MaxReplayedJobs))
	}
	return generations, err
}

// generationsUntil returns the ledgers from the newest one for which isFirst holds up to that of the base model. It returns
// nil if one of them is gone.
func (c *warmStartCheck) generationsUntil(ctx context.Context, isFirst func(*learned.Ledger) bool) (generations []*learned.Ledger, err error) {
	for ledger := c.ledger; ledger != nil; {
		generations = append(generations, ledger)
		if isFirst(ledger) {
			slices.Reverse(generations)
			return generations, nil
		}
		if ledger.Generation <= 1 {
			break
		}
		if ledger, err = readLedger(ctx, c.step, ledger.Base); err != nil {
			return nil, CheckpointError(err)
		}
	}
	return nil, nil
}

func (c *warmStartCheck) replayCorrections(ctx context.Context, result learned.Result, generations []*learned.Ledger) error {
	jobs, err := c.replayedJobs(ctx, generations, result.Corrected)
	if undecided, ok := errors.AsType[*learned.UndecidedError](err); ok {
		return learned.CannotReplay(result.Corrected[0], undecided.Problem)
	} else if err != nil {
		return err
	}
	reason := fmt.Sprintf("the records of %s have changed, so it replays %s",
		humanize.List(result.Corrected[:min(len(result.Corrected), maxNamedPartitions)], "and"), humanize.Amount(len(jobs), "job"))
	return Revision{&weirv1.JobRevision{Reason: reason, Base: &generations[0].Base, Jobs: jobs, Complete: !result.HasNew}}
}

// maxNamedPartitions bounds the partitions that a message lists.
const maxNamedPartitions = 5

// replayedJobs stores the files on which the jobs of some generations run again.
func (c *warmStartCheck) replayedJobs(ctx context.Context, generations []*learned.Ledger, corrected []string) (replayed []*weirv1.ReplayedJob, err error) {
	exists := make(map[string]bool)
	jobs, err := learned.Replay{Today: c.config.Data, Corrected: corrected, Exists: func(f dataloader.File) bool {
		key := f.SHA256 + f.Path
		if _, isKnown := exists[key]; !isKnown {
			exists[key] = c.step.files().Has(ctx, f)
		}
		return exists[key]
	}}.Jobs(generations)
	if err = cmp.Or(ctx.Err(), err); err != nil {
		return nil, err
	}
	for _, job := range jobs {
		files, err := putListing(ctx, c.step.Store, job.Listing)
		if err != nil {
			return nil, err
		}
		replayed = append(replayed, &weirv1.ReplayedJob{Training: job.Training, Digest: job.Digest, Files: files})
	}
	return replayed, nil
}
