package journal

import (
	"context"
	"fmt"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Compare finds the first step after which two jobs have different weights.
func Compare(ctx context.Context, a, b *Journal) (*weirv1.JournalComparison, error) {
	numbers, err := a.pages(ctx)
	if err != nil {
		return nil, err
	}
	var lastEqual uint64
	for _, number := range numbers {
		entries, err := a.entries(ctx, number)
		if err != nil {
			return nil, err
		}
		for _, one := range entries {
			switch other, found, err := b.Lookup(ctx, one.Step); {
			case err != nil:
				return nil, err
			case found && one.Weights != other.Weights:
				return describeDifference(one, other, lastEqual), nil
			case found:
				lastEqual = one.Step
			}
		}
	}
	if lastEqual == 0 {
		return &weirv1.JournalComparison{Verdict: "No step is in the journals of both runs, so they were not compared."}, nil
	}
	return &weirv1.JournalComparison{Verdict: fmt.Sprintf("The runs have the same weights up to step %d, the last that both have recorded.", lastEqual)}, nil
}

func describeDifference(one, other Entry, lastEqual uint64) *weirv1.JournalComparison {
	if one.Step == 1 && one.Before != other.Before {
		return &weirv1.JournalComparison{Step: new(uint64), Verdict: "The runs start from different weights."}
	}
	verdict := fmt.Sprintf("The runs part at step %d", one.Step)
	if lastEqual+1 < one.Step {
		verdict = fmt.Sprintf("The runs part between steps %d and %d", lastEqual+1, one.Step)
	}
	if inputs := differingInputs(one, other); len(inputs) > 0 {
		verdict += ", where they differ in " + strings.Join(inputs, " and ")
	}
	return &weirv1.JournalComparison{Step: &one.Step, Verdict: verdict + "."}
}
