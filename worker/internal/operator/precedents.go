package operator

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/job/warmstart"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/learned"
)

// A warm start neither undoes a rollback nor loses a day unasked (V19 and V20 in state/DESIGN.md).

// withChoice returns the rejected versions about whose records a user has decided in the given way, oldest first.
func (c *warmStartCheck) withChoice(choice weirv1.DataChoice) []*weirv1.RejectedVersion {
	return slices.DeleteFunc(slices.Clone(c.precedents.Rejected), func(v *weirv1.RejectedVersion) bool { return v.Rejection.GetData() != choice })
}

// applyChoices returns a Revision if a decision about a rejected version changes the job's base model or its records.
func (c *warmStartCheck) applyChoices(ctx context.Context) error {
	for _, kept := range slices.Backward(c.withChoice(weirv1.DataChoice_DATA_CHOICE_KEEP)) {
		if !kept.Inherited {
			return Revision{&weirv1.JobRevision{Reason: "it continues " + kept.Name + ", whose records a user has kept", Base: &kept.Prefix}}
		}
	}
	dropped := c.withChoice(weirv1.DataChoice_DATA_CHOICE_DROP)
	known := maps.Clone(c.settled)
	for _, version := range dropped {
		files, err := c.newFilesOf(ctx, version)
		if err != nil {
			return err
		}
		for digest := range files {
			known[digest] = math.MaxInt
		}
		c.dropped = append(c.dropped, slices.Sorted(maps.Keys(files))...)
		ledger, err := readLedger(ctx, c.step, version.Prefix)
		if err != nil {
			return CheckpointError(err)
		}
		if c.ledger != nil && ledger != nil {
			c.ledger = c.ledger.WithDropped(ledger, func(digest string) bool { return files[digest] })
		}
	}
	if i := slices.IndexFunc(dropped, (*weirv1.RejectedVersion).GetInherited); i >= 0 {
		return c.dropAncestors(ctx, dropped[i:], known)
	}
	if len(known) == len(c.settled) {
		return nil
	}
	return c.revise(ctx, &weirv1.JobRevision{Reason: droppedReason(dropped[0])}, known)
}

func droppedReason(version *weirv1.RejectedVersion) string {
	return "it continues without the records and the corrections that " + version.Name + " has added, which a user has dropped"
}

// dropAncestors returns the Revision that continues the predecessor of the first dropped version, and replays the jobs of the
// later versions that are not dropped.
func (c *warmStartCheck) dropAncestors(ctx context.Context, dropped []*weirv1.RejectedVersion, known map[string]int) error {
	revision := &weirv1.JobRevision{Reason: droppedReason(dropped[0]), Base: &dropped[0].Predecessor}
	if c.base.Prefix == dropped[0].Prefix {
		return c.revise(ctx, revision, known)
	}
	later, err := c.generationsUntil(ctx, func(l *learned.Ledger) bool { return l.Base == dropped[0].Prefix })
	if err != nil {
		return err
	}
	var kept []*learned.Ledger
	for i, ledger := range later {
		prefix := c.base.Prefix
		if i+1 < len(later) {
			prefix = later[i+1].Base
		}
		if !slices.ContainsFunc(dropped, func(v *weirv1.RejectedVersion) bool { return v.Prefix == prefix }) {
			kept = append(kept, ledger)
		}
	}
	if revision.Jobs, err = c.replayedJobs(ctx, kept, nil); later == nil || err != nil {
		return Permanent(fmt.Errorf("from: the jobs after %s cannot run again without its records; "+
			"set 'from' to an earlier version, or run 'weir deployment keep-data %s'", dropped[0].Name, dropped[0].Rejection.GetDeployment()))
	}
	return c.revise(ctx, revision, known)
}

// newFilesOf returns the digests of the files that a rejected version has learned, and its predecessor has not.
func (c *warmStartCheck) newFilesOf(ctx context.Context, version *weirv1.RejectedVersion) (map[string]bool, error) {
	rejected, before := model.Trained{Prefix: version.Prefix}, model.Trained{Prefix: version.Predecessor}
	for _, t := range []*model.Trained{&rejected, &before} {
		if t.Prefix == "" {
			continue
		}
		if err := describeExported(ctx, c.step, t); err != nil {
			return nil, fmt.Errorf("from: %s: %w", version.Name, err)
		}
	}
	files, earlier := make(map[string]bool), warmstart.Counts(before.History.Data)
	for digest := range warmstart.Counts(rejected.History.Data) {
		if earlier[digest] == 0 {
			files[digest] = true
		}
	}
	return files, nil
}

// checkRejected stops a job that needs a decision about a rejected version. replayed holds the generations that a correction
// replaces.
func (c *warmStartCheck) checkRejected(ctx context.Context, replayed []*learned.Ledger) error {
	for _, version := range c.withChoice(weirv1.DataChoice_DATA_CHOICE_UNSPECIFIED) {
		deployment, problem := version.Rejection.GetDeployment(), ""
		if version.Inherited {
			isContinued := func(l *learned.Ledger) bool { return l.Base == version.Prefix }
			if len(replayed) == 0 || (version.Prefix != c.base.Prefix && !slices.ContainsFunc(replayed[1:], isContinued)) {
				problem = fmt.Sprintf("this job would continue %s, which the deployment %s has rolled back", version.Name, deployment)
			}
		} else if has, err := c.hasRecordsOf(ctx, version); err != nil {
			return err
		} else if !has {
			problem = fmt.Sprintf("the deployment %s has rolled back %s, and the data lacks the records that only that version has learned",
				deployment, version.Name)
		}
		if problem != "" {
			return Permanent(fmt.Errorf("from: %s; %s, and then 'weir run retry %d'", problem, version.Choices, c.precedents.Run))
		}
	}
	return nil
}

// hasRecordsOf reports whether the job's data has the files that a rejected version has added, or their days.
func (c *warmStartCheck) hasRecordsOf(ctx context.Context, version *weirv1.RejectedVersion) (bool, error) {
	missing, err := c.newFilesOf(ctx, version)
	if err != nil {
		return false, err
	}
	ledger, err := readLedger(ctx, c.step, version.Prefix)
	if err != nil {
		return false, CheckpointError(err)
	}
	digests, names := c.contents()
	maps.DeleteFunc(missing, func(digest string, _ bool) bool { return digests[digest] })
	if ledger == nil {
		return len(missing) == 0, nil
	}
	for _, p := range ledger.Partitions {
		for _, f := range p.Files {
			if p.Date != "" && names[p.Name] {
				delete(missing, f.Digest)
			}
		}
	}
	return len(missing) == 0, nil
}

// contents returns the digests of the job's files, and the names of their places.
func (c *warmStartCheck) contents() (digests, names map[string]bool) {
	digests, names = make(map[string]bool), make(map[string]bool)
	for _, f := range c.config.Data.Files {
		digests[learned.DigestOf(f)], names[learned.PlaceOf(f).Name] = true, true
	}
	return digests, names
}

// checkUnlearned stops a job whose data lacks the records of an earlier run that has failed. If those are
// unknown, cumulative data counts as having them.
func (c *warmStartCheck) checkUnlearned(ctx context.Context, isCumulative bool) error {
	digests, names := c.contents()
	for _, failed := range c.precedents.Unlearned {
		var data dataloader.Dataset
		if value, err := cas.New(c.step.Store).Resolve(ctx, failed.Data); err == nil {
			_ = json.Unmarshal([]byte(value), &data) // Without its files, the run's records are unknown.
		}
		isMissing := func(f dataloader.File) bool {
			place := learned.PlaceOf(f)
			isRepaired := names[place.Name] && (place.Date != "" || !failed.Scheduled)
			return !digests[learned.DigestOf(f)] && !c.isListed(f) && !isRepaired
		}
		if (len(data.Files) == 0 && !isCumulative) || slices.ContainsFunc(data.Files, isMissing) {
			return Permanent(fmt.Errorf("from: run %d has failed, and the data lacks the records that it was to learn; "+
				"run 'weir run retry %[1]d' to learn them, or 'weir run cancel %[1]d' to drop them, and then 'weir run retry %d'",
				failed.Number, c.precedents.Run))
		}
	}
	return nil
}
