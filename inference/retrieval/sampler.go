package retrieval

import (
	"cmp"
	"errors"
	"math"
	"math/bits"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
)

const (
	// maxDraws is the maximum number of attempts to draw a negative sample. If every attempt yields an item that the user
	// has chosen, the sample is masked.
	maxDraws = 4
	// weightUnit is the integer sampling weight of an item that no record has.
	weightUnit = 1 << 12
)

// masked is the offset of a candidate that takes no part in the loss.
var masked = float32(math.Inf(-1))

// Sampler adds negatives to the records of a training set. It is immutable and safe for concurrent use.
type Sampler struct {
	interactions
	items   *Items
	history *History
	samples int // per record; 0 takes the negatives from the batch
	seed    uint64
	softmax bool

	cumulative []uint64 // sampling weights, summed up to and including each item
	// correction is -ln of each item's weight for the softmax (Bengio & Senécal 2008), and 0 for the ranking loss. A
	// softmax ignores constants, so the weights need not be normalized.
	correction []float32

	keys              []uint64 // the keys of the table and the items
	queryIDs, itemIDs []uint32 // position in keys of each key of the table, and of the items
}

// NewSampler returns the Sampler of a training job, whose training set is table.
func NewSampler(spec model.Spec, negatives training.Negatives, m *model.Model, items *Items, table *dataloader.Table, seed uint64) (*Sampler, error) {
	s := &Sampler{
		interactions: interactions{table, m.Towers(), items.catalog}, items: items, seed: seed,
		history: NewHistory(m, items.catalog, spec.Catalog.Repeats, table),
		samples: negatives.PerRecord(), softmax: cmp.Or(spec.Loss, model.SoftmaxLoss) == model.SoftmaxLoss,
	}
	weights, records := make([]float32, len(s.history.counts)), uint64(0)
	for i, count := range s.history.counts {
		weights[i], records = float32(max(count, 1)), records+count
	}
	if records != uint64(table.Records()) {
		return nil, errors.New("catalog: the training data has items that the catalog lacks; check that its files have not changed")
	}
	kernel.Log(weights, weights)
	kernel.Scale(negatives.Exponent(), weights)
	s.correction = make([]float32, len(weights))
	if s.softmax {
		kernel.Axpy(-1, weights, s.correction)
	}
	kernel.Exp(weights, weights)
	total := uint64(0)
	for _, weight := range weights {
		total += uint64(weight * weightUnit)
		s.cumulative = append(s.cumulative, total)
	}
	s.keys = slices.Concat(table.Keys(), items.keys)
	slices.Sort(s.keys)
	s.keys = slices.Compact(s.keys)
	s.queryIDs, s.itemIDs = positionsIn(s.keys, table.Keys()), positionsIn(s.keys, items.keys)
	return s, nil
}

// Keys returns the ascending keys to which the batches of Draw refer.
func (s *Sampler) Keys() []uint64 { return s.keys }

// Items returns the encoded catalog.
func (s *Sampler) Items() *Items { return s.items }

// History returns the history of the training set.
func (s *Sampler) History() *History { return s.history }

// Pairs holds the queries of a batch with their candidate items. The zero value is ready for Sampler.Draw.
type Pairs struct {
	// Queries has one record for each record of the batch. Items has one record for each distinct candidate.
	Queries, Items model.Batch
	// Width is the number of candidates of each query.
	Width int
	// Candidates holds Width indices into Items for each query. It is empty if the candidates of every query are all
	// records of Items, in order.
	Candidates []int32
	// Offsets are added to the scores of the candidates. An offset of -Inf masks the candidate.
	Offsets []float32
	// Positives has the index, among its candidates, of the item that each query has chosen.
	Positives []int32
	// Softmax selects the softmax loss instead of the ranking loss.
	Softmax bool

	distinct   []int32   // catalog position of each record of Items
	multiples  []float32 // ln of the number of records that have each item of a batch
	index      map[int32]int32
	categories []uint32
	buffers    [4]model.Batch
}

// Draw fills p with the records of b and their negatives for an epoch. records holds their indices in the table. The
// returned batch lists the embedding rows of both towers, as indices into Keys. Load the values of those rows into the
// batch, and then pass it to p.Use.
func (s *Sampler) Draw(p *Pairs, b model.Batch, records []int, epoch uint64) model.Batch {
	queries, items := &p.buffers[0], &p.buffers[1]
	reset(queries)
	reset(items)
	p.Softmax, p.distinct = s.softmax, p.distinct[:0]
	p.Candidates = p.Candidates[:0]
	p.Offsets = p.Offsets[:0]
	p.Positives = p.Positives[:0]
	if p.index == nil {
		p.index = make(map[int32]int32)
	}
	clear(p.index)
	if s.samples > 0 {
		s.sample(p, &b, records, epoch)
	} else {
		s.shareBatch(p, &b)
	}
	for record := range b.Rows {
		s.appendQuery(queries, &b, record)
	}
	for _, item := range p.distinct {
		appendRecord(items, &s.items.all, int(item), len(s.towers.Item.Schema.Categories), -1)
	}
	p.Queries, p.Items = s.towers.Query.Shorten(*queries, &p.buffers[2]), s.towers.Item.Shorten(*items, &p.buffers[3])
	p.categories = p.categories[:0]
	for _, id := range p.Queries.Categories {
		p.categories = append(p.categories, s.queryIDs[id])
	}
	for _, id := range p.Items.Categories {
		p.categories = append(p.categories, s.itemIDs[id])
	}
	return model.Batch{Rows: b.Rows, Weights: b.Weights, Categories: p.categories}
}

// Use points both towers' inputs to the embedding rows of b. b is the batch that Draw returned, with its embedding table
// filled in.
func (p *Pairs) Use(b model.Batch) {
	n := len(p.Queries.Categories)
	p.Queries.Categories = b.Categories[:n]
	p.Queries.Table = b.Table
	p.Queries.Selection = b.Selection
	p.Queries.Draws = b.Draws
	p.Queries.Weights = b.Weights
	p.Items.Categories = b.Categories[n:]
	p.Items.Table = b.Table
	p.Items.Selection = b.Selection
	p.Items.Draws = b.Draws
	p.Items.Draws.Purpose = random.ItemDropout
}

// recordOf returns the index of an item's record in p.Items, adding the item if necessary.
func (p *Pairs) recordOf(item int32) int32 {
	record, exists := p.index[item]
	if !exists {
		record = int32(len(p.distinct))
		p.index[item], p.distinct = record, append(p.distinct, item)
	}
	return record
}

// sample sets the candidates of each record to its own item, followed by its negative samples. The samples depend on the
// record's index in the table and not on the batch, so the number of replicas does not affect them.
func (s *Sampler) sample(p *Pairs, b *model.Batch, records []int, epoch uint64) {
	p.Width = 1 + s.samples
	add := func(item int32, offset float32) {
		p.Candidates = append(p.Candidates, p.recordOf(item))
		p.Offsets = append(p.Offsets, offset)
	}
	for r, record := range records {
		positive, chosen := int32(s.catalog.Find(s.itemKey(b, r))), s.history.chosen[s.user(b, r)]
		p.Positives = append(p.Positives, 0)
		add(positive, s.correction[positive])
		for j := range s.samples {
			item, offset := positive, masked
			for draw := range uint64(maxDraws) {
				key := random.Key{Seed: s.seed, Purpose: random.Negative, Stream: epoch | draw<<32}
				if drawn := s.itemAt(random.Uint64(key, uint64(record)*uint64(s.samples)+uint64(j))); drawn != positive && !contains(chosen, drawn) {
					item, offset = drawn, s.correction[drawn]
					break
				}
			}
			add(item, offset)
		}
	}
}

// itemAt converts a uniform random number to an item.
func (s *Sampler) itemAt(uniform uint64) int32 {
	point, _ := bits.Mul64(uniform, s.cumulative[len(s.cumulative)-1])
	item, _ := slices.BinarySearch(s.cumulative, point+1)
	return int32(item)
}

// shareBatch uses the items of all records in the batch as the candidates of every record. In the softmax, an item that
// occurs in n records counts as n negatives, as the correction assumes.
func (s *Sampler) shareBatch(p *Pairs, b *model.Batch) {
	for r := range b.Rows {
		p.Positives = append(p.Positives, p.recordOf(int32(s.catalog.Find(s.itemKey(b, r)))))
	}
	p.Width, p.multiples = len(p.distinct), sparse.Resize(p.multiples, len(p.distinct))
	clear(p.multiples)
	if s.softmax {
		for _, column := range p.Positives {
			p.multiples[column]++
		}
		kernel.Log(p.multiples, p.multiples)
	}
	for r, positive := range p.Positives {
		chosen := s.history.chosen[s.user(b, r)]
		for column, item := range p.distinct {
			offset := s.correction[item] + p.multiples[column]
			if int32(column) == positive {
				offset = s.correction[item]
			} else if contains(chosen, item) {
				offset = masked
			}
			p.Offsets = append(p.Offsets, offset)
		}
	}
}
