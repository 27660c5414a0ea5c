// Package synth generates synthetic click records whose best achievable score is known. Users and items are as unequal
// as in life: few are seen often, most of them rarely. Whether somebody clicks is drawn with a probability that follows
// from weights of the user, the item, the hour and the place on the page, and from how well user and item fit. So a
// model can be told from its ideal, at any size. Start with Clicks.
package synth

import (
	"bufio"
	"fmt"
	"io"
	"sort"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model"
)

// Clicks says what to make up. Equal values give equal files.
type Clicks struct {
	Records      int
	Users, Items int
	Seed         uint64
	// First is the number of the first record. Those behind others have the same users and items, so files can be days of one world.
	First int
}

// maxIDs bounds users and items: each takes 8 bytes of memory.
const maxIDs = 1 << 28

// Truth is the score of somebody who knows the probability of every click. Over many records no model does better.
type Truth struct {
	AUC     float64 `json:"auc"`
	LogLoss float64 `json:"log_loss"`
	// Clicked is the share of records with a click.
	Clicked float64 `json:"clicked"`
}

// fields of a record, in the order of columns.
const (
	user = iota
	item
	hour
	place
	numFields

	hours, places = 24, 8
	// numFactors is the number of tastes of a user and of traits of an item.
	numFactors = 4
	// header is the first line.
	header = "user,item,hour,place,click\n"
)

// blockRecords are made at once.
const blockRecords = 1024

// Check says which of the numbers cannot be.
func (c Clicks) Check() error {
	if c.First < 0 {
		return fmt.Errorf("the index of the first record must be at least 0, got %d", c.First)
	}
	if c.Records < 1 || c.Users < 1 || c.Items < 1 || c.Users > maxIDs || c.Items > maxIDs {
		return fmt.Errorf("invalid size (%d records, %d users, %d items): each count must be at least 1, and users and items are limited to %d each", c.Records, c.Users, c.Items, maxIDs)
	}
	return nil
}

// WriteCSV writes the records as a CSV file with a header.
func (c Clicks) WriteCSV(w io.Writer) (Truth, error) {
	text := bufio.NewWriter(w)
	_, _ = text.WriteString(header) // Flush returns its error
	truth, err := c.write(func(r *[numFields]int, label int32) error {
		_, err := fmt.Fprintf(text, "u%d,i%d,%d,%d,%d\n", r[user], r[item], r[hour], r[place], label)
		return err
	})
	if err != nil {
		return Truth{}, err
	}
	return truth, text.Flush()
}

// write hands all records to add, with their labels.
func (c Clicks) write(add func(record *[numFields]int, label int32) error) (Truth, error) {
	if err := c.Check(); err != nil {
		return Truth{}, err
	}
	m := maker{clicks: c, users: newPopularity(c.Users), items: newPopularity(c.Items)}
	var scores [2][]float32
	loss := 0.0
	for first := 0; first < c.Records; first += blockRecords {
		n := min(blockRecords, c.Records-first)
		m.make(c.First+first, n)
		for i := range n {
			if err := add(&m.records[i], m.labels[i]); err != nil {
				return Truth{}, err
			}
			scores[m.labels[i]] = append(scores[m.labels[i]], m.logits[i])
		}
		loss += kernel.SigmoidCrossEntropy(m.logits[:n], m.labels[:n], m.chances[:n])
	}
	t := Truth{LogLoss: loss / float64(c.Records), Clicked: float64(len(scores[1])) / float64(c.Records)}
	if len(scores[0]) > 0 && len(scores[1]) > 0 {
		t.AUC = model.AUC(scores[0], scores[1])
	}
	return t, nil
}

// maker holds a block of records.
type maker struct {
	clicks       Clicks
	users, items popularity

	records         [blockRecords][numFields]int
	logits, chances [blockRecords]float32
	labels          [blockRecords]int32
}

func (m *maker) make(first, n int) {
	for i := range n {
		r := &m.records[i]
		number := uint64(first + i)
		r[user], r[item] = m.users.pick(m.draw(user, number)), m.items.pick(m.draw(item, number))
		r[hour], r[place] = int(m.draw(hour, number)*hours), int(m.draw(place, number)*places)
		m.logits[i] = m.logit(r)
	}
	kernel.Sigmoid(m.chances[:n], m.logits[:n])
	for i, chance := range m.chances[:n] {
		m.labels[i] = 0
		if m.draw(numFields, uint64(first+i)) < float64(chance) {
			m.labels[i] = 1
		}
	}
}

// draw returns a number in [0, 1) for a field of a record.
func (m *maker) draw(field int, record uint64) float64 {
	key := random.Key{Seed: m.clicks.Seed, Purpose: random.Synthesis, Stream: uint64(field)}
	return float64(random.Uint64(key, record)>>11) / (1 << 53)
}

// logit returns that of the probability of a click.
func (m *maker) logit(r *[numFields]int) float32 {
	const (
		rare  = -2.5 // most records have no click
		alone = 1.2  // what a user or an item counts by itself
		fit   = 1.5  // and together
		small = 0.4  // what hour and place count
	)
	var traits [numFields][1 + numFactors]float32
	for field, id := range r {
		// Streams of values lie far from those of draws.
		key := random.Key{Seed: m.clicks.Seed, Purpose: random.Synthesis, Stream: 1<<32 + uint64(field)}
		random.Uniform(traits[field][:], key, uint64(id)*uint64(len(traits[field])))
	}
	sum := rare + float32(alone*(traits[user][0]+traits[item][0])) + float32(small*(traits[hour][0]+traits[place][0]))
	return sum + float32(fit*kernel.Dot(traits[user][1:], traits[item][1:]))
}

// popularity picks ids by Zipf's law: the one in place k is seen 1/k as often as the first.
type popularity []float64 // sums of the shares so far

func newPopularity(ids int) popularity {
	p := make(popularity, ids)
	sum := 0.0
	for i := range p {
		sum += 1 / float64(i+1)
		p[i] = sum
	}
	return p
}

func (p popularity) pick(draw float64) int {
	target := draw * p[len(p)-1]
	return min(sort.SearchFloat64s(p, target), len(p)-1)
}
