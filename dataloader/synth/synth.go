// Package synth generates synthetic click records whose best achievable score is known. Users and items follow a Zipf
// distribution: a few are frequent, and most are rare. The probability of a click depends on weights for the user, the
// item, the hour and the position on the page, and on the affinity between user and item. A model can therefore be
// compared with the optimum at any data size. Start with Clicks.
package synth

import (
	"bufio"
	"fmt"
	"io"
	"sort"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model"
)

// Clicks specifies the data to generate. Equal values produce identical files.
type Clicks struct {
	Records      int
	Users, Items int
	Seed         uint64
	// First is the index of the first record. All ranges share the same users and items, so separate files can
	// represent consecutive days.
	First int
}

// maxIDs limits the users and the items; each takes 8 bytes of memory.
const maxIDs = 1 << 28

// Truth is the score of an oracle that knows the probability of every click. Over many records, no model does better.
type Truth struct {
	AUC     float64 `json:"auc"`
	LogLoss float64 `json:"log_loss"`
	// Clicked is the fraction of records with a click.
	Clicked float64 `json:"clicked"`
}

// The fields of a record, in column order.
const (
	user = iota
	item
	fieldHour
	fieldPlace
	numFields

	numHours, numPlaces = 24, 8
	// numFactors is the number of latent factors of a user or an item.
	numFactors = 4
	header     = "user,item,hour,place,click\n"
)

// blockRecords is the number of records that are generated together.
const blockRecords = 1024

// Check returns an error if a field is out of range.
func (c Clicks) Check() error {
	if c.First < 0 {
		return fmt.Errorf("the index of the first record must be at least 0, got %d", c.First)
	}
	if c.Records < 1 || c.Users < 1 || c.Items < 1 || c.Users > maxIDs || c.Items > maxIDs {
		return fmt.Errorf("invalid size (%d records, %d users, %d items): each count must be at least 1, and users and items are limited to %d each",
			c.Records, c.Users, c.Items, maxIDs)
	}
	return nil
}

// WriteCSV writes the records as a CSV file with a header.
func (c Clicks) WriteCSV(w io.Writer) (Truth, error) {
	text := bufio.NewWriter(w)
	_, _ = text.WriteString(header) // Flush returns its error
	truth, err := c.write(func(r *[numFields]int, label int32) error {
		_, err := fmt.Fprintf(text, "u%d,i%d,%d,%d,%d\n", r[user], r[item], r[fieldHour], r[fieldPlace], label)
		return err
	})
	if err != nil {
		return Truth{}, err
	}
	return truth, text.Flush()
}

// write passes each record and its label to add.
func (c Clicks) write(add func(record *[numFields]int, label int32) error) (Truth, error) {
	if err := c.Check(); err != nil {
		return Truth{}, err
	}
	g := generator{clicks: c, users: newPopularity(c.Users), items: newPopularity(c.Items)}
	var scores [2][]float32
	loss := 0.0
	for first := 0; first < c.Records; first += blockRecords {
		n := min(blockRecords, c.Records-first)
		g.generate(c.First+first, n)
		for i := range n {
			if err := add(&g.records[i], g.labels[i]); err != nil {
				return Truth{}, err
			}
			scores[g.labels[i]] = append(scores[g.labels[i]], g.logits[i])
		}
		loss += kernel.SigmoidCrossEntropy(g.logits[:n], g.labels[:n], g.probabilities[:n])
	}
	t := Truth{LogLoss: loss / float64(c.Records), Clicked: float64(len(scores[1])) / float64(c.Records)}
	if len(scores[0]) > 0 && len(scores[1]) > 0 {
		t.AUC = model.AUC(scores[0], scores[1])
	}
	return t, nil
}

// generator generates and holds a block of records.
type generator struct {
	clicks       Clicks
	users, items popularity

	records               [blockRecords][numFields]int
	logits, probabilities [blockRecords]float32
	labels                [blockRecords]int32
}

func (g *generator) generate(first, n int) {
	for i := range n {
		r := &g.records[i]
		index := uint64(first + i)
		r[user], r[item] = g.users.sample(g.uniform(user, index)), g.items.sample(g.uniform(item, index))
		r[fieldHour], r[fieldPlace] = int(g.uniform(fieldHour, index)*numHours), int(g.uniform(fieldPlace, index)*numPlaces)
		g.logits[i] = g.logit(r)
	}
	kernel.Sigmoid(g.probabilities[:n], g.logits[:n])
	for i, p := range g.probabilities[:n] {
		g.labels[i] = 0
		if g.uniform(numFields, uint64(first+i)) < float64(p) {
			g.labels[i] = 1
		}
	}
}

// uniform returns a uniform random number in [0, 1) for a field of a record.
func (g *generator) uniform(field int, record uint64) float64 {
	key := random.Key{Seed: g.clicks.Seed, Purpose: random.Synthesis, Stream: uint64(field)}
	return float64(random.Uint64(key, record)>>11) / (1 << 53)
}

// logit returns the log-odds of a click.
func (g *generator) logit(r *[numFields]int) float32 {
	const (
		bias              = -2.5 // Most records have no click.
		mainWeight        = 1.2  // weight of the user's and the item's main effects
		interactionWeight = 1.5  // weight of their interaction
		contextWeight     = 0.4  // weight of the hour and the position
	)
	var latent [numFields][1 + numFactors]float32
	for field, id := range r {
		// These streams do not overlap with the streams that draw uses.
		key := random.Key{Seed: g.clicks.Seed, Purpose: random.Synthesis, Stream: 1<<32 + uint64(field)}
		random.Uniform(latent[field][:], key, uint64(id)*uint64(len(latent[field])))
	}
	sum := bias + float32(mainWeight*(latent[user][0]+latent[item][0])) + float32(contextWeight*(latent[fieldHour][0]+latent[fieldPlace][0]))
	return sum + float32(interactionWeight*kernel.Dot(latent[user][1:], latent[item][1:]))
}

// popularity samples ids by Zipf's law: the id of rank k is 1/k as frequent as the first.
type popularity []float64 // cumulative weights

func newPopularity(ids int) popularity {
	p := make(popularity, ids)
	sum := 0.0
	for i := range p {
		sum += 1 / float64(i+1)
		p[i] = sum
	}
	return p
}

func (p popularity) sample(u float64) int {
	target := u * p[len(p)-1]
	return min(sort.SearchFloat64s(p, target), len(p)-1)
}

// click is a Parquet row with the same values as a CSV record.
type click struct {
	User  string `parquet:"user,dict"`
	Item  string `parquet:"item,dict"`
	Hour  int32  `parquet:"hour"`
	Place int32  `parquet:"place"`
	Click int32  `parquet:"click"`
}

// groupRecords keeps row groups small, because both the writer and the reader hold one in memory.
const groupRecords = 1 << 18

// WriteParquet writes the records as a Parquet file.
func (c Clicks) WriteParquet(w io.Writer) (Truth, error) {
	file := parquet.NewGenericWriter[click](w, parquet.Compression(&parquet.Zstd), parquet.MaxRowsPerRowGroup(groupRecords))
	rows := make([]click, 0, blockRecords)
	flush := func() error {
		_, err := file.Write(rows)
		rows = rows[:0]
		return err
	}
	truth, err := c.write(func(r *[numFields]int, label int32) error {
		rows = append(rows, click{fmt.Sprintf("u%d", r[user]), fmt.Sprintf("i%d", r[item]), int32(r[fieldHour]), int32(r[fieldPlace]), label})
		if len(rows) < cap(rows) {
			return nil
		}
		return flush()
	})
	if err != nil {
		return Truth{}, err
	}
	if err := flush(); err != nil {
		return Truth{}, err
	}
	return truth, file.Close()
}
