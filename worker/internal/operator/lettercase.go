package operator

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/internal/edition"
)

// newCaseCheck returns a check that never fails in earlier editions.
func newCaseCheck(step Step, m scoring.Model) *scoring.CaseCheck {
	if !edition.Edition(step.Spec.GetEdition()).Has(edition.CompleteTables) {
		return new(scoring.CaseCheck)
	}
	return scoring.NewCaseCheck(m)
}

// caseError returns a permanent error if the check has found a mismatch.
func caseError(ctx context.Context, check *scoring.CaseCheck) error {
	problem, err := check.Mismatch(ctx)
	if problem != nil {
		return Permanent(problem)
	}
	return err
}

// caseReader checks whether a model knows the values of a column only in another case. Scored records have only hashes, so it
// reads the files again, but only if enough values are unknown. One goroutine calls its methods.
type caseReader struct {
	counts        *scoring.CaseCheck
	numCategories int
	start         func() // starts to read in the background, unless it has done so
	cancel        func()
	reading       errgroup.Group
}

// newCaseReader returns a reader that works until ctx is done. The caller must stop it.
func (s *Scorer) newCaseReader(ctx context.Context, step Step, data dataloader.Dataset) *caseReader {
	if s.whole != nil {
		s, data = s.whole, s.wholeData
	}
	r := &caseReader{counts: newCaseCheck(step, s.Predictor)}
	if r.counts.Columns() != nil {
		r.numCategories = len(data.Schema.Categories)
	}
	ctx, r.cancel = context.WithCancel(ctx)
	r.start = sync.OnceFunc(func() {
		r.reading.Go(func() error {
			return dataloader.SkimTexts(ctx, s.open, data, r.counts.Columns(), r.counts.NeedsNext, func(fields []string) error {
				r.counts.Add(fields)
				return nil
			})
		})
	})
	return r
}

// readIfNeeded starts to read if the given share of unknown values requires it. With the share so far, the files are read while
// the records are scored.
func (r *caseReader) readIfNeeded(unknownShare float64) (isNeeded bool) {
	isNeeded = unknownShare*float64(r.numCategories) >= scoring.MinMiscasedShare
	if isNeeded {
		r.start()
	}
	return isNeeded
}

// check returns the result, given the share of unknown values in all records.
func (r *caseReader) check(ctx context.Context, unknownShare float64) error {
	if !r.readIfNeeded(unknownShare) {
		r.stop()
		return nil
	}
	if err := r.reading.Wait(); err != nil {
		return DataError(err)
	}
	return caseError(ctx, r.counts)
}

func (r *caseReader) stop() {
	r.cancel()
	_ = r.reading.Wait() // The result is not needed.
}
