package proposal

import (
	"regexp"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// ratingName matches the names of labels that rate an item.
var ratingName = lazyregexp.New(`(?i)(^|[_ -])(rating|stars|score)(:float)?$`)

const (
	// minRatings is the minimum mean number of ratings per user and per item that is needed to learn their biases. Factors need
	// minFactorRatings for one of them.
	minRatings, minFactorRatings = 5, 10
	// ratingPenalty, divided by the global batch size, is the L2 strength of the factors. The gradient of a row is divided
	// by that size, and its penalty is not.
	ratingPenalty = 0.4
)

// findRatings returns the indexes of the user and the item column, or nil unless the table is essentially a matrix of
// ratings: a table with other features than times is left to the general rules.
func findRatings(profile *dataloader.Profile, label int) (pair []int) {
	if target := profile.Columns[label]; target.Numbers == nil || target.Categorical || target.Distinct < 3 || !ratingName().MatchString(target.Name) {
		return nil
	}
	return findInteractions(profile, label, minRatings)
}

// findInteractions returns the indexes of the user and the item column, or nil unless all other columns are times, row
// numbers or the label. label is -1 if the table has no label. Users and items must have minRecords records on average.
func findInteractions(profile *dataloader.Profile, label, minRecords int) (pair []int) {
	for _, name := range []*regexp.Regexp{userName(), itemName()} {
		i := slices.IndexFunc(profile.Columns, func(c dataloader.Column) bool { return name.MatchString(c.Name) })
		if i < 0 || profile.Columns[i].Distinct*minRecords > profile.Records {
			return nil
		}
		pair = append(pair, i)
	}
	for i, c := range profile.Columns {
		if i != label && !slices.Contains(pair, i) && !isTime(c) && !c.IsRowNumber() && !countsRows(c, profile.Records) {
			return nil
		}
	}
	return pair
}

func areSparse(profile *dataloader.Profile, pair []int) bool {
	return min(profile.Columns[pair[0]].Distinct, profile.Columns[pair[1]].Distinct)*minFactorRatings > profile.Records
}

func isTime(c dataloader.Column) bool {
	return c.Type == dataloader.TypeTime || c.Type == dataloader.TypeDate || hasStamps(c)
}

// Factorization proposes matrix factorization with biases.
func (s Shape) Factorization() Training {
	const batch, epochs = 1024, 20
	t := s.schedule(minSteps, epochs)
	if s.Records >= batch*minSteps/epochs {
		t.Batch = max(t.Batch, batch/replicas)
	}
	t.Why = "Matrix factorization, because users rate items. Without l2, the factors would overfit."
	t.Factors = 16
	t.Optimizer = &Optimizer{Name: "adagrad", Rate: 0.1}
	t.Table = &Optimizer{Name: "adagrad", Rate: 0.1, L2: ratingPenalty / float64(t.Batch*replicas)}
	return t
}
