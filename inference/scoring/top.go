package scoring

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/weir-ml/weir/inference/retrieval"
)

// Item is an item of a model's catalog, with its score for a record.
type Item struct {
	Name  string
	Score float32
}

// Top returns a Model that sets Predictions.Items to the count best items of m's catalog. exclude is empty, or a column
// that lists the items to omit for each record, separated by |.
func Top(m Model, count int, exclude string) (Model, error) {
	n, ok := m.(*native)
	if !ok || n.predictor.Query == nil {
		return nil, errors.New("top: the model has no catalog; train it with the setting 'catalog', or remove 'top'")
	}
	retriever, err := retrieval.NewRetriever(n.predictor)
	t := &top{native: n, retriever: retriever, count: count, info: n.info}
	t.item = len(n.predictor.Numeric) + slices.Index(n.predictor.Columns, n.predictor.Bundle.Spec.Catalog.By)
	t.info.Inputs = slices.Delete(slices.Clone(n.info.Inputs), t.item, t.item+1)
	if exclude != "" {
		t.info.Inputs = append(t.info.Inputs, Input{exclude, Category})
	}
	return t, err
}

type top struct {
	native    *native
	retriever *retrieval.Retriever
	count     int
	item      int // index of the item among the inputs of native
	info      Info
}

func (t *top) Info() Info { return t.info }

func (t *top) Predict(ctx context.Context, b Batch) (p Predictions, err error) {
	inputs := len(t.native.info.Inputs) - 1
	requests := make([]retrieval.Request, b.Rows)
	for i := range requests {
		requests[i].Count = t.count
		if len(b.Columns) > inputs {
			requests[i].Exclude = strings.Split(b.Columns[inputs].Strings[i], "|")
		}
	}
	b.Columns = slices.Concat(b.Columns[:t.item], []Column{{}}, b.Columns[t.item:inputs])
	records, err := t.native.records(b)
	if err != nil {
		return p, err
	}
	matches, err := t.retriever.Search(ctx, records, requests, 1, p.countUnknown) // The caller runs a batch per core.
	p.Items = make([][]Item, len(matches))
	for i, found := range matches {
		for _, match := range found {
			p.Items[i] = append(p.Items[i], Item{t.retriever.Name(match), match.Score})
		}
	}
	return p, err
}
