package retrieval

import (
	"context"
	"errors"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/evaluation"
)

// DefaultMetrics are always computed. The first is the main metric.
var DefaultMetrics = []evaluation.Metric{{Kind: evaluation.NDCG, Cutoff: 10}, {Kind: evaluation.Recall, Cutoff: 10}, {Kind: evaluation.MRR}}

// maxScores limits the scores of a block of queries to 64 MiB.
const maxScores = 16 << 20

// Ranker ranks the whole catalog, except for the items that the user has already chosen, for each query of a table.
// Records with the same user and the same query form one query with several relevant items.
type Ranker struct {
	interactions
	history *History
	queries []query
	// Unknown counts the records whose item is not in the catalog. Repeated counts the records whose item is in the
	// user's history. In both cases, the item counts as never retrieved.
	Unknown, Repeated int
}

type query struct {
	record   int // the query's first record
	user     uint64
	relevant []uint64 // distinct keys
	weight   float64  // mean over its records
	records  int
}

// NewRanker returns the Ranker for the records of a table.
func NewRanker(m *model.Model, c *model.Catalog, table *dataloader.Table, history *History) *Ranker {
	r := &Ranker{interactions: interactions{table, m.Towers(), c}, history: history}
	index, next := make(map[[2]uint64]int), 0
	r.each(func(b *model.Batch, record int) {
		id, key := [2]uint64{r.user(b, record), r.query(b, record)}, r.itemKey(b, record)
		if _, exists := index[id]; !exists {
			index[id] = len(r.queries)
			r.queries = append(r.queries, query{record: next, user: id[0]})
		}
		q, weight := &r.queries[index[id]], 1.0
		next++
		if b.Weights != nil {
			weight = float64(b.Weights[record])
		}
		q.relevant, q.records = append(q.relevant, key), q.records+1
		q.weight += (weight - q.weight) / float64(q.records)
		if item := c.Find(key); item < 0 {
			r.Unknown++
		} else if contains(history.chosen[q.user], int32(item)) {
			r.Repeated++
		}
	})
	for i := range r.queries {
		q := &r.queries[i]
		slices.Sort(q.relevant)
		q.relevant = slices.Compact(q.relevant)
	}
	return r
}

// Queries returns the number of queries over which the metrics are averaged.
func (r *Ranker) Queries() int { return len(r.queries) }

// ErrNotFinite reports a model whose scores cannot be ranked.
var ErrNotFinite = errors.New("a score is NaN or infinite; the learning rate may be too high, or the data may contain extreme values")

// Evaluate returns the metrics by name, given the weights of the query tower and the vectors of the items.
func (r *Ranker) Evaluate(ctx context.Context, metrics []evaluation.Metric, w Weights, items []float32) (map[string]float64, error) {
	tower, ws := &r.towers.Query, model.NewWorkspace()
	ws.Use(w.Network)
	d, n := tower.NumOutputs(), len(r.catalog.Keys)
	var records, queries model.Batch
	var indices []int
	vectors := make([]float32, blockRecords*d)
	return r.average(ctx, metrics, func(block []query, scores []float32) error {
		indices = indices[:0]
		for _, q := range block {
			indices = append(indices, q.record)
		}
		r.table.Batch(indices, &records)
		reset(&queries)
		for record := range records.Rows {
			r.appendQuery(&queries, &records, record)
		}
		queries.Table, queries.Selection = w.Rows, w.Selection
		if err := tower.Predict(ws, tower.Part(w.Parameters), queries, vectors[:len(block)*d]); err != nil {
			return err
		}
		kernel.Product(false, true, len(block), n, d, vectors, d, items, d, scores, n)
		if !kernel.Finite(scores) {
			return ErrNotFinite
		}
		return nil
	})
}

// Popularity returns the metrics of the baseline that recommends the most frequent items of the history to every user.
func (r *Ranker) Popularity(ctx context.Context, metrics []evaluation.Metric) (map[string]float64, error) {
	return r.average(ctx, metrics, func(_ []query, scores []float32) error {
		for row := range slices.Chunk(scores, len(r.history.counts)) {
			for item, count := range r.history.counts {
				row[item] = float32(count)
			}
		}
		return nil
	})
}

// average returns the weighted means of the metrics. score writes the score of every item for a block of queries.
func (r *Ranker) average(ctx context.Context, metrics []evaluation.Metric, score func(block []query, scores []float32) error) (map[string]float64, error) {
	n := len(r.catalog.Keys)
	size := max(min(blockRecords, maxScores/n), 1)
	scores := make([]float32, size*n)
	sums := make([]float64, len(metrics))
	total := 0.0
	for block := range slices.Chunk(r.queries, size) {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if err := score(block, scores[:len(block)*n]); err != nil {
			return nil, err
		}
		for i, q := range block {
			ranks := r.ranks(q, scores[i*n:][:n])
			for j, metric := range metrics {
				sums[j] += float64(q.weight * metric.Of(ranks))
			}
			total += q.weight
		}
	}
	if total == 0 {
		return nil, errors.New("all records have weight 0, so the metrics are undefined; check 'weight'")
	}
	means := make(map[string]float64, len(metrics))
	for j, metric := range metrics {
		means[metric.String()] = sums[j] / total
	}
	return means, nil
}

// ranks returns the ranks of a query's relevant items. It overwrites the scores of the user's history.
func (r *Ranker) ranks(q query, scores []float32) []evaluation.Rank {
	for _, item := range r.history.chosen[q.user] {
		scores[item] = masked
	}
	var ranks []evaluation.Rank
	var relevant []float32
	for _, key := range q.relevant {
		if item := r.catalog.Find(key); item >= 0 && scores[item] != masked {
			relevant = append(relevant, scores[item])
		} else {
			ranks = append(ranks, evaluation.Rank{Gain: 1})
		}
	}
	if len(relevant) == 0 {
		return ranks
	}
	// Each item is counted once, at the lowest relevant score that is not below its own.
	slices.Sort(relevant)
	between := make([]int, len(relevant)+1)
	tied := make([]int, len(relevant)+1)
	for _, score := range scores {
		if score < relevant[0] {
			continue
		}
		if i, found := slices.BinarySearch(relevant, score); found {
			tied[i]++
		} else {
			between[i]++
		}
	}
	for i, above := len(relevant)-1, 0; i >= 0; i-- {
		above += between[i+1] + tied[i+1]
		first, _ := slices.BinarySearch(relevant, relevant[i])
		ranks = append(ranks, evaluation.Rank{Gain: 1, Above: above, Tied: tied[first]})
	}
	return ranks
}
