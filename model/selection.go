package model

import (
	"cmp"
	"fmt"
	"iter"

	"github.com/weir-ml/weir/model/sparse"
)

// The embeddings of a program may be in several tables (S12). A key then has a row in each table whose embeddings read its
// category, and a batch needs a Selection to locate them.

// maxTables limits the tables of a model, since each has a part in every pull and push.
const maxTables = 1024

// addTables derives the tables of a program from its embeddings. Those of a tower may leave some tables empty.
func (m *Model) addTables() {
	for _, e := range m.embeddings {
		for len(m.tables) <= e.Table {
			m.tables = append(m.tables, Table{Name: tableName(len(m.tables))})
		}
		t := &m.tables[e.Table]
		t.Dimension, t.Frozen = max(t.Dimension, e.Dimension), e.Frozen
		t.initializer, t.variant = e.Initializer, e.Variant
	}
	for _, t := range m.tables {
		m.dimensions = append(m.dimensions, t.Dimension)
	}
	if len(m.tables) > 0 {
		m.rowWidth = m.tables[0].Dimension
	}
}

// checkTables returns an error if no embedding uses one of the tables.
func (m *Model) checkTables() error {
	for _, t := range m.tables {
		if t.Dimension == 0 {
			return fmt.Errorf("model: table %s has no embedding", t.Name)
		}
	}
	return nil
}

// tableName returns the name of a table in digests and in WeightsFile.
func tableName(index int) string {
	if index == 0 {
		return "categories"
	}
	return fmt.Sprintf("categories.%d", index)
}

func keySpacesOf(categories []Category) []string {
	spaces := make([]string, len(categories))
	for i, c := range categories {
		spaces[i] = cmp.Or(c.Shares, c.String())
	}
	return spaces
}

// KeySpaces returns the name from which the keys of each category derive: its canonical definition, or that of the category
// after 'as'. Different key spaces have no key in common. The caller must not modify the result.
func (m *Model) KeySpaces() []string { return m.keySpaces }

// BeginSelection empties s for a list of numKeys keys. It is needed only if the model has several tables.
func (m *Model) BeginSelection(s *sparse.Selection, numKeys int) { s.Begin(m.dimensions, numKeys) }

// SelectRows adds the lookups of a batch to s.
func (m *Model) SelectRows(s *sparse.Selection, b Batch) {
	for i := range m.embeddings {
		e := &m.embeddings[i]
		for r := range b.Rows {
			s.Sections[e.Table].Use(m.rowIndices(e, &b, r))
		}
	}
}

// Select returns the Batch.Selection and the length of Batch.Table for batches whose categories refer to a list of numKeys
// keys. If batches is nil, every embedding may look up every key.
func (m *Model) Select(numKeys int, batches iter.Seq[Batch]) (s *sparse.Selection, tableLen int) {
	if len(m.tables) <= 1 {
		return nil, numKeys * m.dimension()
	}
	s = new(sparse.Selection)
	m.BeginSelection(s, numKeys)
	if batches == nil {
		for _, e := range m.embeddings {
			s.Sections[e.Table].UseAll()
		}
	} else {
		for b := range batches {
			m.SelectRows(s, b)
		}
	}
	s.End()
	return s, s.Len
}
