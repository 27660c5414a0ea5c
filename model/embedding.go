package model

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/kernel"
)

// Embedding is an embedding layer of a program's model, whose parameters are rows of a table. Weir looks up
// the rows before the program runs and accumulates their gradients afterward, so the program never handles tables or
// keys.
type Embedding struct {
	// Name is the program's name for the layer, such as items.
	Name string `json:"name"`
	// Category is a category as written in the split step, or a column that exactly one category reads.
	Category string `json:"category"`
	// Dimension is the number of values that the program receives per row.
	Dimension int `json:"dimension"`
	// Length is the maximum list length; longer lists keep their last values. It is 0 for a single-valued category.
	Length int `json:"length,omitempty"`

	// The remaining fields are zero before edition 8, so all embeddings are then in one table (S10).

	// Frozen makes the rows keep their initial values, which Initializer defines.
	Frozen      bool        `json:"frozen,omitempty"`
	Initializer Initializer `json:"initializer,omitzero"`

	// The training job sets the remaining fields (S12).

	// Table is the index in Model.Tables of the table that holds the rows.
	Table int `json:"table,omitempty"`
	// Variant tells apart the embeddings of one category, so that their initial values differ.
	Variant int `json:"variant,omitempty"`
	// Optimizer is the name of the embedding's own optimizer, if it has one.
	Optimizer string `json:"optimizer,omitempty"`
}

// Rows returns the number of table rows that the program receives per record.
func (e Embedding) Rows() int { return max(e.Length, 1) }

// Shape returns the shape of the embedding's output for the given number of records.
func (e Embedding) Shape(records int) []int {
	if e.Length == 0 {
		return []int{records, e.Dimension}
	}
	return []int{records, e.Length, e.Dimension}
}

// maxEmbeddedValues limits the total size of all embeddings of one record.
const maxEmbeddedValues = 1 << 24

func (e Embedding) validate() error {
	switch {
	case e.Name == "" || e.Category == "":
		return errors.New("an embedding needs a name and a categorical column")
	case e.Dimension < 1 || e.Dimension > maxFactors:
		return fmt.Errorf("embedding %s: dimension %d is out of range; expected 1 to %d", e.Name, e.Dimension, maxFactors)
	case e.Length < 0 || e.Length > MaxListValues:
		return fmt.Errorf("embedding %s: maximum list length %d is out of range; expected 1 to %d", e.Name, e.Length, MaxListValues)
	case e.Table < 0 || e.Table >= maxTables || e.Variant < 0 || e.Variant >= maxTables:
		return fmt.Errorf("embedding %s: a model can have at most %d tables of different widths or settings", e.Name, maxTables)
	}
	if err := e.Initializer.validate(); err != nil {
		return fmt.Errorf("embedding %s: %w", e.Name, err)
	}
	return nil
}

// boundEmbedding is an embedding whose category is resolved.
type boundEmbedding struct {
	Embedding
	category int // index in Schema.Categories
}

// addEmbeddings validates the embeddings and resolves their categories.
func (m *Model) addEmbeddings(embeddings []Embedding, schema Schema) error {
	categories, err := schema.ParseCategories(schema.Categories)
	if err != nil {
		return err
	}
	m.embeddings = make([]boundEmbedding, 0, len(embeddings)) // Non-nil means that the table holds only embeddings.
	values := 0
	for i, e := range embeddings {
		if err := e.validate(); err != nil {
			return fmt.Errorf("model: %w", err)
		}
		if slices.ContainsFunc(embeddings[:i], func(other Embedding) bool { return other.Name == e.Name }) {
			return fmt.Errorf("model: duplicate embedding name %s", e.Name)
		}
		index, err := e.find(schema, categories)
		if err != nil {
			return fmt.Errorf("model: embedding %s: %w", e.Name, err)
		}
		values += e.Rows() * e.Dimension
		if values > maxEmbeddedValues {
			return fmt.Errorf("model: the embeddings produce more than %d values per record", maxEmbeddedValues)
		}
		m.embeddings = append(m.embeddings, boundEmbedding{e, index})
	}
	m.keySpaces = keySpacesOf(categories)
	m.addTables()
	return nil
}

// find returns the index of the embedding's category.
func (e Embedding) find(schema Schema, categories []Category) (int, error) {
	target, err := ParseCategory(e.Category)
	if err != nil {
		return 0, err
	}
	schema.inheritDateOrders(target)
	index := slices.IndexFunc(categories, func(c Category) bool { return c.String() == target.String() })
	if index < 0 {
		var matches []int
		for i, c := range categories {
			c.Shares = ""
			if (len(c.keyTerms()) == 1 && c.Terms[0].Column == e.Category) || c.String() == target.String() {
				matches = append(matches, i)
			}
		}
		if len(matches) != 1 {
			return 0, missingCategory(e, categories, len(matches))
		}
		index = matches[0]
	}
	if c := categories[index]; c.Sums || c.IsWeighted() {
		return 0, fmt.Errorf("%s is pooled, but a module receives every row of a list; use each() alone, and pool in forward()", c)
	}
	if e.Length == 0 && categories[index].IsList() {
		return 0, fmt.Errorf("%s can have several values per record; set the maximum list length, such as length=50", categories[index])
	}
	return index, nil
}

func missingCategory(e Embedding, categories []Category, numMatches int) error {
	var values []string
	for _, c := range categories {
		values = append(values, c.String())
	}
	known := ""
	if len(values) > 0 {
		known = " (current categories: " + strings.Join(values, ", ") + ")"
	}
	if numMatches > 1 {
		return fmt.Errorf("column %q is ambiguous: several entries of 'categories' use it; specify one entry exactly as written in the split step%s",
			e.Category, known)
	}
	text := e.Category
	if e.Length > 0 && !strings.Contains(text, "(") {
		text = fmt.Sprintf("%s(%s) for a list, or words(%[2]s) for sentences,", eachFunction, text)
	}
	return fmt.Errorf("the data has no category %q; add %s to 'categories' in the split step%s", e.Category, text, known)
}

// Reading returns the schema without the categories that no embedding uses, so that their rows are never stored or
// transferred. From edition 3 on, its lists keep the positions of missing values.
func (s Schema) Reading(embeddings []Embedding) Schema {
	categories, err := s.ParseCategories(s.Categories)
	if err != nil {
		return s // New reports the error.
	}
	used := make([]bool, len(categories))
	for _, e := range embeddings {
		if index, err := e.find(s, categories); err == nil {
			used[index] = true
		}
	}
	var values []string
	for i := range categories {
		if used[i] {
			values = append(values, s.Categories[i])
			s.ListGaps = s.ListGaps || (categories[i].IsList() && s.Edition.Has(encoding.ListGaps))
		}
	}
	s.Categories = values
	return s
}

// Embeddings returns the embeddings of a program's model.
func (m *Model) Embeddings() []Embedding {
	all := make([]Embedding, len(m.embeddings))
	for i, e := range m.embeddings {
		all[i] = e.Embedding
	}
	return all
}

// EmbeddedCategory returns the index in Schema.Categories of the category of embedding i.
func (m *Model) EmbeddedCategory(i int) int { return m.embeddings[i].category }

// rowIndices returns the table indices that an embedding uses for a record: the last values of a list, in order.
func (m *Model) rowIndices(e *boundEmbedding, b *Batch, record int) []uint32 {
	i := record*m.categories + e.category
	if b.Bags == nil {
		return b.Categories[i : i+1]
	}
	all := b.bag(i)
	return all[max(len(all)-e.Rows(), 0):]
}

// rowOffset returns where an embedding's row for a table index starts in b.Table.
func (m *Model) rowOffset(e *boundEmbedding, b *Batch, index uint32) int {
	if len(m.tables) > 1 {
		return b.Selection.Sections[e.Table].Offset(index)
	}
	return int(index) * m.rowWidth
}

// isGap reports whether the j-th of the n values that rowIndices returns is a missing value.
func (m *Model) isGap(e *boundEmbedding, b *Batch, record, j, n int) bool {
	if len(b.ListWeights) == 0 {
		return false
	}
	weights := b.bagWeights(record*m.categories + e.category)
	return weights[len(weights)-n+j] == 0
}

// Shorten returns b without the list values that no embedding uses, so that training neither pulls nor counts their rows.
// The result reuses the slices of the memory argument.
func (m *Model) Shorten(b Batch, memory *Batch) Batch {
	if m.embeddings == nil || b.Bags == nil {
		return b
	}
	limits := make([]int, m.categories)
	for i := range m.embeddings {
		e := &m.embeddings[i]
		limits[e.category] = max(limits[e.category], e.Rows())
	}
	memory.Categories = memory.Categories[:0]
	memory.Bags = append(memory.Bags[:0], 0)
	memory.ListWeights = memory.ListWeights[:0]
	for i := range b.Rows * m.categories {
		all := b.bag(i)
		first := max(len(all)-limits[i%m.categories], 0)
		memory.Categories = append(memory.Categories, all[first:]...)
		if b.ListWeights != nil {
			memory.ListWeights = append(memory.ListWeights, b.bagWeights(i)[first:]...)
		}
		memory.Bags = append(memory.Bags, uint32(len(memory.Categories)))
	}
	b.Categories, b.Bags = memory.Categories, memory.Bags
	if b.ListWeights != nil {
		b.ListWeights = memory.ListWeights
	}
	return b
}

// Embed writes the output of embedding i for the records of b to values, which has Rows × Embedding.Rows × Dimension
// elements. Short lists are left-padded with zeros. mask gets 1 for each real row and 0 for padding and missing values;
// it is unused for an embedding without Length.
func (m *Model) Embed(i int, b Batch, values, mask []float32) {
	e := &m.embeddings[i]
	length, d := e.Rows(), e.Dimension
	m.checkLength("values", len(values), b.Rows*length*d)
	if e.Length == 0 {
		for r := range b.Rows {
			copy(values[r*d:(r+1)*d], b.Table[m.rowOffset(e, &b, m.rowIndices(e, &b, r)[0]):])
		}
		return
	}
	m.checkLength("mask", len(mask), b.Rows*length)
	for r := range b.Rows {
		indices := m.rowIndices(e, &b, r)
		padding := length - len(indices)
		to := values[r*length*d : (r+1)*length*d]
		present := mask[r*length : (r+1)*length]
		clear(to[:padding*d])
		clear(present[:padding])
		for j, index := range indices {
			copy(to[(padding+j)*d:(padding+j+1)*d], b.Table[m.rowOffset(e, &b, index):])
			present[padding+j] = 1
			if m.isGap(e, &b, r, j, len(indices)) {
				clear(to[(padding+j)*d : (padding+j+1)*d])
				present[padding+j] = 0
			}
		}
	}
}

// embed returns the outputs of all embeddings for the records of b, in buffers of ws.
func (m *Model) embed(ws *Workspace, b Batch) []Embedded {
	for len(ws.embedded) < len(m.embeddings) {
		ws.embedded = append(ws.embedded, Embedded{})
	}
	for i, e := range m.embeddings {
		to := &ws.embedded[i]
		records := b
		to.IsShared = b.isShared != nil && b.isShared[e.category]
		if to.IsShared {
			records.Rows = 1
		}
		resize(&to.Values, records.Rows*e.Rows()*e.Dimension)
		resize(&to.Mask, records.Rows*e.Length)
		if e.Length == 0 {
			to.Mask = nil
		}
		m.Embed(i, records, to.Values, to.Mask)
	}
	return ws.embedded[:len(m.embeddings)]
}

// BeginEmbedGradient sizes ws.TableGradient for the table of b and zeroes it.
func (m *Model) BeginEmbedGradient(ws *Workspace, b Batch) { clear(resize(&ws.table, len(b.Table))) }

// EmbedGradient adds the gradient with respect to the output of embedding i to ws.TableGradient, in record order. It
// does nothing for a frozen embedding.
func (m *Model) EmbedGradient(ws *Workspace, i int, b Batch, gradient []float32) {
	e := &m.embeddings[i]
	if e.Frozen {
		return
	}
	length, d := e.Rows(), e.Dimension
	m.checkLength("gradient", len(gradient), b.Rows*length*d)
	for r := range b.Rows {
		indices := m.rowIndices(e, &b, r)
		from := gradient[((r+1)*length-len(indices))*d:]
		for j, index := range indices {
			if !m.isGap(e, &b, r, j, len(indices)) {
				kernel.Add(ws.table[m.rowOffset(e, &b, index):][:d], from[j*d:(j+1)*d])
			}
		}
	}
}
