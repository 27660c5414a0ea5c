package operator

import (
	"context"
	"slices"
	"sync"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/formula"
	"github.com/weir-ml/weir/model"
)

// columnTypes detects the types of a table's columns. That takes an extra pass over the table, which runs at most
// once, and only when a formula or a sort depends on a type.
type columnTypes struct {
	markers model.Markers
	names   []string // of the columns that have an origin
	origins []*formula.Origin
	detect  func() ([]formula.Type, error)
	err     error // of the extra pass
}

func newColumnTypes(ctx context.Context, open dataloader.Opener, source dataloader.Source) *columnTypes {
	c := &columnTypes{markers: source.Markers()}
	c.detect = sync.OnceValues(func() (types []formula.Type, err error) {
		types, c.err = source.Types(ctx, open, c.names)
		return types, c.err
	})
	return c
}

// origin returns the formula.Origin of a column. All calls must precede the evaluation of the first record.
func (c *columnTypes) origin(name string) *formula.Origin {
	if i := slices.Index(c.names, name); i >= 0 {
		return c.origins[i]
	}
	i := len(c.names)
	origin := newOrigin(&c.markers, func() (formula.Type, error) {
		types, err := c.detect()
		return types[i], err
	})
	c.names, c.origins = append(c.names, name), append(c.origins, origin)
	return origin
}

func newOrigin(markers *model.Markers, typeOf func() (formula.Type, error)) *formula.Origin {
	number := func(text string) (formula.Value, error) { return dataloader.ExactQuantity(text, markers) }
	return &formula.Origin{Type: typeOf, Number: number}
}

// knownOrigin returns the origin of a column whose type needs no detection.
func knownOrigin(markers *model.Markers, t formula.Type) *formula.Origin {
	return newOrigin(markers, func() (formula.Type, error) { return t, nil })
}
