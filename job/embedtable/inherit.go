package embedtable

import (
	"slices"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
)

// Owners returns the owner of the rows of each category: the position of the first category with its key space, from 1.
// It returns nil if the rows of the model have no owners. The batches of towers do not show the category of a key.
func Owners(m *model.Model, e edition.Edition) []sparse.Owner {
	spaces := m.KeySpaces()
	if !e.Has(encoding.RowOwners) || m.Towers() != nil || len(spaces) > int(sparse.MaxOwner) {
		return nil
	}
	var owners []sparse.Owner
	for _, space := range spaces {
		owners = append(owners, sparse.Owner(1+slices.Index(spaces, space)))
	}
	return owners
}

// Inheritance describes where a table gets its rows in a warm start.
type Inheritance struct {
	// Source is the table of the earlier model.
	Source int
	// KeepsState is false if the optimizer state of the rows does not fit, although the jobs have the same optimizers.
	KeepsState bool

	keeps  []bool         // by the earlier owner
	owners []sparse.Owner // by the earlier owner
}

// Inherit returns the inheritance of a table of m, whose edition is e. It reports false if the table starts empty.
func Inherit(m *model.Model, table int, earlier *model.Model, e edition.Edition) (in Inheritance, exists bool) {
	if len(earlier.Tables()) == 0 {
		return in, false
	}
	in.KeepsState = true
	spaces := m.KeySpaces()
	if len(m.Embeddings()) > 0 && e.Has(encoding.SeparateTables) {
		in.Source, spaces = noTable, nil
		sources, _ := sourcesOf(m, earlier, e) // Assign has reported the error.
		for i, embedding := range m.Embeddings() {
			if embedding.Table == table {
				in.Source, spaces = max(in.Source, sources[i]), append(spaces, keySpaceOf(m, i))
			}
		}
		if in.Source == noTable {
			return in, false
		}
		now, old := firstOf(m, table), firstOf(earlier, in.Source)
		in.KeepsState = now.Optimizer == old.Optimizer && now.Frozen == old.Frozen
	}
	owners := Owners(m, e)
	in.keeps, in.owners = []bool{true}, []sparse.Owner{sparse.NoOwner}
	for _, space := range earlier.KeySpaces() {
		owner := sparse.NoOwner
		if i := slices.Index(m.KeySpaces(), space); i >= 0 && owners != nil {
			owner = owners[i]
		}
		in.keeps, in.owners = append(in.keeps, slices.Contains(spaces, space)), append(in.owners, owner)
	}
	return in, true
}

// firstOf returns the first embedding of a table.
func firstOf(m *model.Model, table int) model.Embedding {
	embeddings := m.Embeddings()
	return embeddings[slices.IndexFunc(embeddings, func(e model.Embedding) bool { return e.Table == table })]
}

// Row returns the count of an earlier row in the new model, and whether the table keeps the row. It keeps every row that has
// no owner.
func (in Inheritance) Row(count uint64) (next uint64, keeps bool) {
	total := sparse.Total(count)
	if int(total.Owner()) >= len(in.owners) { // Only a forged checkpoint has such an owner.
		return uint64(total.WithOwner(sparse.NoOwner)), true
	}
	return uint64(total.WithOwner(in.owners[total.Owner()])), in.keeps[total.Owner()]
}

// KeepsAll reports whether the table certainly keeps every row of its source.
func (in Inheritance) KeepsAll() bool { return !slices.Contains(in.keeps, false) }
