package model

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// sessionBatch returns three records with lists of three, zero and one items, and a city each. Table rows have up to
// two values.
func sessionBatch(t *testing.T, embeddings ...Embedding) (*Model, Batch) {
	t.Helper()
	m := &Model{categories: 2}
	if err := m.addEmbeddings(embeddings, Schema{Categories: []string{"each(items)", "city"}}); err != nil {
		t.Fatal(err)
	}
	b := Batch{Rows: 3, Categories: []uint32{0, 1, 2, 3, 4, 1, 3}, Bags: []uint32{0, 3, 4, 4, 5, 6, 7}}
	for index := range 5 {
		row := []float32{float32(10 * index), float32(10*index + 1)}
		b.Table = append(b.Table, row[:m.dimension()]...)
	}
	return m, b
}

func TestEmbeddingKeepsLastListElementsInOrder(t *testing.T) {
	m, b := sessionBatch(t, Embedding{Name: "items", Category: "items", Dimension: 2, Length: 2}, Embedding{Name: "place", Category: "city", Dimension: 1})
	values, mask := make([]float32, 3*2*2), make([]float32, 3*2)
	m.Embed(0, b, values, mask)
	if want := []float32{10, 11, 20, 21, 0, 0, 0, 0, 0, 0, 10, 11}; !slices.Equal(values, want) {
		t.Errorf("got items %v, want %v", values, want)
	}
	if want := []float32{1, 1, 0, 0, 0, 1}; !slices.Equal(mask, want) {
		t.Errorf("got mask %v, want %v", mask, want)
	}
	m.Embed(1, b, values[:3], nil)
	if want := []float32{30, 40, 30}; !slices.Equal(values[:3], want) {
		t.Errorf("got cities %v, want %v (a narrower embedding uses the start of a row)", values[:3], want)
	}
}

// For random weights w, the gradient must equal the derivative of the sum of w·values with respect to each table value.
func TestEmbedGradientMatchesFiniteDifferences(t *testing.T) {
	m, b := sessionBatch(t, Embedding{Name: "items", Category: "each(items)", Dimension: 2, Length: 3}, Embedding{Name: "place", Category: "city", Dimension: 1})
	random := rand.New(rand.NewPCG(1, 2))
	sizes := []int{3 * 3 * 2, 3}
	weights := make([][]float32, 2)
	for i, size := range sizes {
		for range size {
			weights[i] = append(weights[i], float32(random.IntN(100)))
		}
	}
	objective := func() (sum float32) {
		for i, size := range sizes {
			values, mask := make([]float32, size), make([]float32, 3*m.embeddings[i].Rows())
			m.Embed(i, b, values, mask)
			for j, value := range values {
				sum += value * weights[i][j]
			}
		}
		return sum
	}
	ws := NewWorkspace()
	m.BeginEmbedGradient(ws, b)
	for i := range sizes {
		m.EmbedGradient(ws, i, b, weights[i])
	}
	before := objective()
	for i := range b.Table {
		b.Table[i]++
		if got, want := ws.TableGradient()[i], objective()-before; got != want {
			t.Errorf("table value %d: got gradient %v, want %v", i, got, want)
		}
		b.Table[i]--
	}
}

func TestShortenPreservesEmbeddings(t *testing.T) {
	m, b := sessionBatch(t, Embedding{Name: "items", Category: "items", Dimension: 2, Length: 2}, Embedding{Name: "place", Category: "city", Dimension: 1})
	shortened := m.Shorten(b, new(Batch))
	if want := []uint32{1, 2, 3, 4, 1, 3}; !slices.Equal(shortened.Categories, want) {
		t.Errorf("got indices %v, want %v (the last two items and the cities)", shortened.Categories, want)
	}
	for i, e := range m.Embeddings() {
		want, got := make([]float32, 3*e.Rows()*e.Dimension), make([]float32, 3*e.Rows()*e.Dimension)
		mask := make([]float32, 3*e.Length)
		m.Embed(i, b, want, mask)
		m.Embed(i, shortened, got, mask)
		if !slices.Equal(want, got) {
			t.Errorf("%s: got %v for the shortened batch, want %v", e.Name, got, want)
		}
	}
}

func TestInvalidEmbeddingIsRejected(t *testing.T) {
	schema := Schema{Categories: []string{"each(items)", "hour(day)", "weekday(day)"}}
	for name, test := range map[string]struct {
		embedding Embedding
		reason    string
	}{
		"unknown column":    {Embedding{Name: "e", Category: "city", Dimension: 2}, `no category "city"; add city to 'categories' in the split step (current categories: each(items), hour(day), weekday(day)`},
		"unknown list":      {Embedding{Name: "e", Category: "tags", Dimension: 2, Length: 5}, "add each(tags) for a list, or words(tags) for sentences, to 'categories'"},
		"two of one column": {Embedding{Name: "e", Category: "day", Dimension: 2}, `column "day" is ambiguous`},
		"unbounded list":    {Embedding{Name: "e", Category: "items", Dimension: 2}, "set the maximum list length, such as length=50"},
		"no dimension":      {Embedding{Name: "e", Category: "items", Dimension: 0, Length: 5}, "dimension 0 is out of range; expected 1"},
		"negative length":   {Embedding{Name: "e", Category: "items", Dimension: 1, Length: -5}, "length -5"},
	} {
		t.Run(name, func(t *testing.T) {
			err := (&Model{}).addEmbeddings([]Embedding{test.embedding}, schema)
			if err == nil || !strings.Contains(err.Error(), test.reason) {
				t.Errorf("got error %v, want one containing %q", err, test.reason)
			}
		})
	}
	if err := (&Model{}).addEmbeddings([]Embedding{{Name: "e", Category: "items", Dimension: 2, Length: 5}, {Name: "e", Category: "hour(day)", Dimension: 2}}, schema); err == nil {
		t.Error("two embeddings with one name were accepted")
	}
}

func TestReadingDropsUnusedCategories(t *testing.T) {
	schema := Schema{Categories: []string{"city", "each(items)", "user", "hour(day)"}}
	got := schema.Reading([]Embedding{{Name: "e", Category: "items", Dimension: 2, Length: 5}, {Name: "f", Category: "user", Dimension: 2}}).Categories
	if want := []string{"each(items)", "user"}; !slices.Equal(got, want) {
		t.Errorf("got categories %v, want %v", got, want)
	}
}

func TestLayoutsDifferByTheirEmbeddings(t *testing.T) {
	base := &Layout{Embeddings: []Embedding{{Name: "a", Category: "items", Dimension: 8, Length: 5}, {Name: "b", Category: "city", Dimension: 2}}}
	now := &Layout{Embeddings: []Embedding{{Name: "a", Category: "items", Dimension: 16, Length: 5}, {Name: "b", Category: "town", Dimension: 2}}}
	const want = "embedding a of items changed shape from [5 8] to [5 16], embedding b of city was removed, embedding b of town was added"
	if got := base.Difference(now); got != want || base.Difference(base) != "" {
		t.Errorf("got difference %q, want %q", got, want)
	}
}
