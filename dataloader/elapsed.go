package dataloader

import (
	"fmt"
	"math"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// elapsedColumn holds the statistics of a column whose elapsed time is a feature, over the training set.
type elapsedColumn struct {
	name    string
	seconds moments
	present float64 // records with a time
}

func newElapsedColumns(categories []model.Category) (columns []elapsedColumn) {
	for _, name := range model.ElapsedColumns(categories) {
		columns = append(columns, elapsedColumn{name: name})
	}
	return columns
}

// checkElapsed returns an error if the categories have elapsed times that cannot become features.
func checkElapsed(categories []model.Category) error {
	columns := model.ElapsedColumns(categories)
	for i, name := range columns {
		if slices.Contains(columns[:i], name) {
			return fmt.Errorf("elapsed(%s) is listed twice; remove one from 'categories'", name)
		}
	}
	return nil
}

// addTimes updates the statistics of the elapsed times with a block of training records.
func (s *splitter) addTimes(b *tabular.Block) {
	for i, seconds := range b.Times {
		c := &s.elapsed[i%len(s.elapsed)]
		if !math.IsNaN(seconds) {
			c.present++
			c.seconds.add(seconds, c.present)
		}
	}
}

// addElapsed appends the elapsed times to the features. They count from the mean time, where float32 is most precise.
// They are always standardized and never clipped, because later times lie outside the range of the training set.
func (s *splitter) addElapsed(schema *model.Schema) {
	for _, c := range s.elapsed {
		_, scale := c.seconds.standardize(c.present)
		f := model.ElapsedFeature(c.name, int64(math.Round(c.seconds.mean)), scale)
		f.Constant = s.Edition.Has(edition.DeferredScales) && c.seconds.sumSquares == 0 && c.seconds.mean == float64(f.Origin)
		schema.Features = append(schema.Features, f)
	}
}
