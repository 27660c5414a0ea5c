package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/job/warmstart"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/seen"
)

const newRecordsAdvice = "use records that are newer than its training data, as with 'holdout_rows: last' or a table of the latest day"

// scoresPopulation reports whether the step follows edition.PopulationScores.
func (step Step) scoresPopulation() bool {
	return edition.Edition(step.Spec.GetEdition()).Has(edition.PopulationScores)
}

// scoredRecords is the choice of the records on which a step scores its models.
type scoredRecords struct {
	data    dataloader.Dataset
	leftOut int
	// favorsModel is set if the new model of a comparison is scored on nothing but its training records.
	favorsModel bool
}

// allRecordsOf returns the choice that leaves out only the files of a split that a user has dropped from the chain of t.
func allRecordsOf(step Step, data dataloader.Dataset, t model.Trained) scoredRecords {
	if step.scoresPopulation() {
		data = data.BeforeDownsampling()
	}
	skip, hasDropped := make([]int, len(data.Files)), false
	for i, f := range data.Files {
		skip[i] = f.Skip
		if warmstart.IsDropped(t.History, f) {
			skip[i], hasDropped = f.Records, true
		}
	}
	if hasDropped && data.IsHeldOut() && !data.Selection.DependsOnAllRecords() {
		if rest := data.Without(skip); rest.Records > 0 {
			data = rest
		}
	}
	return scoredRecords{data: data}
}

// leaveOut removes the marked records. reason is a sentence about them.
func (r *scoredRecords) leaveOut(ctx context.Context, step Step, marks []bool, reason string) (err error) {
	r.data, err = r.data.Excluding(ctx, step.files().Of(r.data), marks)
	if err != nil {
		return DataError(err)
	}
	r.leftOut = len(marks) - r.data.Records
	step.Notes.Notef("%s, so only the %s that are known to be new are scored", reason, humanize.Count(r.data.Records))
	return nil
}

// countUnmarked returns the number of false values.
func countUnmarked(marks []bool) (count int) {
	for _, isMarked := range marks {
		if !isMarked {
			count++
		}
	}
	return count
}

// chooseUnseenRecords leaves out the records that an evaluated model was trained on, unless the data is a training set or has
// hardly any others.
func chooseUnseenRecords(ctx context.Context, step Step, data dataloader.Dataset, t model.Trained) (scoredRecords, error) {
	chosen := allRecordsOf(step, data, t)
	mayLeaveOut := step.scoresPopulation() && !data.IsTrainingSet()
	if !mayLeaveOut && t.Prefix == "" && t.Refit == nil { // The workflow shows what the model was trained on.
		return chosen, nil
	}
	o, err := findOverlap(ctx, step, t, chosen.data)
	if errors.As(err, new(unknownRecords)) {
		return chosen, nil
	} else if err != nil || o.Count == 0 {
		return chosen, err
	}
	found := o.describe(cmp.Or(t.Name, "the model"))
	if !mayLeaveOut || o.isInseparable || countUnmarked(o.LeaveOut) < seen.MinUnseen {
		step.Notes.Notef("%s, so these metrics are better than on new records; %s", found, newRecordsAdvice)
		return chosen, nil
	}
	err = chosen.leaveOut(ctx, step, o.LeaveOut, found)
	return chosen, err
}

// chooseFairRecords leaves out the records that either model of a comparison was trained on, and reports any such records
// that it cannot leave out.
func chooseFairRecords(ctx context.Context, step Step, data dataloader.Dataset, candidate model.Trained, baseline *model.Trained) (scoredRecords, error) {
	fair := allRecordsOf(step, data, candidate)
	marks := make([]bool, fair.data.Records)
	var found []string
	for i, t := range []*model.Trained{&candidate, baseline} {
		if t == nil {
			continue
		}
		name := []string{"the new model", "the baseline"}[i]
		o, err := findOverlap(ctx, step, *t, fair.data)
		switch {
		case errors.As(err, new(unknownRecords)):
			step.Notes.Notef("the training records of %s are unknown, because %v; make sure that the data has none of them", name, err)
		case err != nil:
			return fair, fmt.Errorf("%s: %w", []string{"model", "against"}[i], err)
		case o.Count > 0 && o.isInseparable:
			step.Notes.Notef("%s, which cannot be left out, so its score is too good; %s", o.describe(name), newRecordsAdvice)
			fair.favorsModel = fair.favorsModel || i == 0
		case o.IsAllMatched:
			step.Notes.Notef("the data has too few distinct records to detect whether %s was trained on some of them; "+
				"make sure that it was not, as with 'holdout_rows: last' or a table of the latest day", name)
		case o.Count > 0:
			found = append(found, o.describe(name))
			for record, isSeen := range o.LeaveOut {
				marks[record] = marks[record] || isSeen
			}
		}
	}
	if !slices.Contains(marks, true) {
		return fair, nil
	}
	reason := humanize.List(found, "and")
	if countUnmarked(marks) < seen.MinUnseen {
		return fair, Permanent(fmt.Errorf("%s, which leaves too few to compare them; use records that neither has seen", reason))
	}
	err := fair.leaveOut(ctx, step, marks, reason)
	return fair, err
}
