package operator

import (
	"context"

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

// checkCase fails if the model knows the values of a column only in another case. The table has only hashes, so it reads the
// files again, but only if enough values are unknown.
func (s *Scorer) checkCase(ctx context.Context, step Step, data dataloader.Dataset, unknownShare float64) error {
	if s.whole != nil {
		s, data = s.whole, s.wholeData
	}
	check := newCaseCheck(step, s.Predictor)
	if check.Columns() == nil || unknownShare*float64(s.Table.NumCategories()) < scoring.MinMiscasedShare {
		return nil
	}
	err := dataloader.ReadTexts(ctx, s.open, data, check.Columns(), func(fields []string) error {
		check.Add(fields)
		return nil
	})
	if err != nil {
		return DataError(err)
	}
	return caseError(ctx, check)
}
