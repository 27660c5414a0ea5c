package serve

import (
	"context"
	"net/http"
	"slices"

	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/inference/retrieval"
	"github.com/weir-ml/weir/model"
)

// rank replaces the predictions of a job by its best items.
func rank(j *job, maxBytes int) error {
	if j.query.Top().SearchesCatalog {
		j.query.KeepItems(&j.result, j.result.Items)
		return nil
	}
	codec, count := j.model.codec(), j.query.Records.Count
	values := j.result.Values
	if j.model.isImported() {
		if j.model.importedOutputs == nil {
			return errNoScore
		}
		numbers, _, err := j.model.importedOutputs.Decode(j.result.Tensors, count)
		if err != nil {
			return errNoScore
		}
		values = make([]float32, len(numbers))
		for i, x := range numbers {
			values[i] = imported.Narrow(x)
		}
	}
	names, byDefault := codec.Signature().Classes, codec.PositiveClass()
	if labels := codec.Signature().Labels; len(labels) > 0 {
		names, byDefault = labels, labels[0]
	}
	index, err := j.query.Top().ScoreIndex(names, byDefault)
	if err != nil {
		return err
	}
	width := max(len(names), 1)
	if len(values) != count*width {
		return errNoScore
	}
	scores := make([]float32, count)
	for i := range scores {
		scores[i] = values[i*width+index]
	}
	var unscored []bool
	if native, ok := j.model.engine.(*nativeModel); ok && native.retriever != nil {
		unscored = native.retriever.Lacks(j.query.Records)
	}
	items, err := codec.Rank(j.request, &j.query, maxBytes, scores, unscored)
	if err == nil {
		j.query.KeepItems(&j.result, items)
	}
	return err
}

var errNoScore = protocol.Errorf(http.StatusBadRequest,
	"this model returns neither one number nor class probabilities per record, so it cannot rank them; remove the 'top' parameter")

// Limits of one request that searches a catalog.
const (
	maxQueries = 1024
	maxItems   = 100_000
)

// search finds the best items of the catalog for all records of the jobs, in one scan.
func (m *nativeModel) search(ctx context.Context, jobs []*job, all model.Records) error {
	var requests []retrieval.Request
	for _, j := range jobs {
		top, count := j.query.Top(), j.query.Records.Count
		if limit := min(maxQueries, maxItems/top.Count); count > limit {
			return protocol.Errorf(http.StatusRequestEntityTooLarge, "too many records (%d) for top %d; send at most %d per request", count, top.Count, limit)
		}
		if _, err := top.ScoreIndex(nil, ""); err != nil {
			return err
		}
		for i := range count {
			requests = append(requests, retrieval.Request{Count: top.Count, Exclude: top.ExcludedFor(i)})
		}
	}
	counter := unknownCounter{jobs: jobs, categories: len(m.predictor.Query.Categories)}
	matches, err := m.retriever.Search(ctx, all, requests, jobs[0].cores, counter.add)
	if err != nil {
		return jobs[0].query.WrapError(err)
	}
	for _, j := range jobs {
		j.result.Items = nil
		for record, found := range matches[:j.query.Records.Count] {
			for _, match := range found {
				j.result.Items = append(j.result.Items, protocol.Item{Name: m.retriever.Name(match), Score: match.Score, Record: record})
			}
		}
		matches = matches[j.query.Records.Count:]
		if u := &j.result.Unknown; u.Count() > 0 { // The query tower has every category but the item.
			by := m.predictor.Bundle.Spec.Catalog.By
			item := slices.IndexFunc(m.predictor.Categories, func(c model.Category) bool { return c.Terms[0].Column == by })
			u.ByCategory = slices.Insert(u.ByCategory, item, 0)
		}
	}
	return nil
}

// catalogBytes estimates the memory of a model's catalog: two copies of the item vectors, and the names and features.
func catalogBytes(b *model.Bundle, m *model.Model) int64 {
	c := b.Spec.Catalog
	if c == nil {
		return 0
	}
	const stringBytes = 48
	return int64(c.Items) * int64(2*4*m.Towers().Item.NumOutputs()+stringBytes*(1+len(c.Categories))+4*len(c.Numbers))
}
