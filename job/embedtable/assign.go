// Package embedtable decides which table holds the rows of each embedding (S12), which category owns a row (S11), and which
// rows a warm start inherits (E7). It is pure. Start with Assign.
package embedtable

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/optim"
)

// logicalTable is a set of embeddings that have the same rows. It has several members only if their categories share keys
// through 'as'.
type logicalTable struct {
	keySpace string
	members  []int // indices of the embeddings, ascending
	settings tableSettings
}

// tableSettings is what the logical tables in one physical table have in common. Those of one key space have different
// variants, so a physical table has at most one row for a key.
type tableSettings struct {
	dimension   int
	variant     int
	frozen      bool
	initializer model.Initializer
	optimizer   optim.Spec
	source      int // the table of the earlier model, or noTable
}

// Assign returns the embeddings of a program's model with their tables, and notes for the user. earlier is the model of a
// warm start, or nil. by is the edition of m.
func Assign(m, earlier *model.Model, settings training.Embeddings, by edition.Edition) (embeddings []model.Embedding, notes []string, err error) {
	embeddings = m.Embeddings()
	if err := checkNames(embeddings, settings); err != nil {
		return nil, nil, err
	}
	sources, err := sourcesOf(m, earlier, by)
	if err != nil {
		return nil, nil, err
	}
	isNeutral := earlier != nil && by.Has(edition.NeutralEmbeddings)
	inherited := slices.Repeat([]int{noTable}, len(sources))
	if isNeutral {
		inherited = sources
	}
	tables := logicalTables(m, inherited)
	var physical []tableSettings
	for _, t := range tables {
		if err := t.resolve(m, sources, settings); err != nil {
			return nil, nil, err
		}
		if s := &t.settings; isNeutral && s.source == noTable && !s.frozen { // Frozen rows would stay near their mean.
			s.initializer = s.initializer.Narrowed()
		}
		index := slices.Index(physical, t.settings)
		if index < 0 {
			index, physical = len(physical), append(physical, t.settings)
		}
		for _, member := range t.members {
			e := &embeddings[member]
			e.Table, e.Variant = index, t.settings.variant
			e.Initializer, e.Optimizer = t.settings.initializer, t.settings.optimizer.Name
		}
	}
	return embeddings, sharingNotes(m, tables), nil
}

// checkNames returns an error for a key of the settings that applies to no embedding.
func checkNames(embeddings []model.Embedding, settings training.Embeddings) error {
	var names []string
	for _, e := range embeddings {
		names = append(names, e.Name)
	}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if !slices.ContainsFunc(names, func(name string) bool { return training.AppliesTo(key, name) }) {
			return fmt.Errorf("embeddings.%s: the model has no embedding of that name; use the name of its attribute in the module (available: %s)",
				key, cmp.Or(strings.Join(names, ", "), "none"))
		}
	}
	return nil
}

// logicalTables groups the embeddings, and sets the dimension and the variant of each group. An embedding joins the first
// table of its key space and dimension that has no embedding of its own category. Embeddings that inherit rows are grouped
// first, and only with those of the same source, so that their names cannot change which of them share rows.
func logicalTables(m *model.Model, sources []int) (tables []*logicalTable) {
	var inheriting, added []identity
	for _, e := range identitiesOf(m) {
		if sources[e.index] == noTable {
			added = append(added, e)
		} else {
			inheriting = append(inheriting, e)
		}
	}
	for _, e := range slices.Concat(inheriting, added) {
		i := e.index
		isSameCategory := func(member int) bool { return m.EmbeddedCategory(member) == m.EmbeddedCategory(i) }
		index := slices.IndexFunc(tables, func(t *logicalTable) bool {
			hasSameSource := sources[i] == noTable || sources[i] == sources[t.members[0]]
			return t.keySpace == e.keySpace && t.settings.dimension == e.Dimension && hasSameSource && !slices.ContainsFunc(t.members, isSameCategory)
		})
		if index < 0 {
			index, tables = len(tables), append(tables, &logicalTable{keySpace: e.keySpace, settings: tableSettings{dimension: e.Dimension}})
		}
		tables[index].members = append(tables[index].members, i)
	}
	for _, t := range tables {
		slices.Sort(t.members)
	}
	slices.SortFunc(tables, func(a, b *logicalTable) int { return cmp.Compare(a.members[0], b.members[0]) })
	// The widest table of a key space has variant 0, and so the initial values that earlier editions give it.
	widestFirst := slices.Clone(tables)
	slices.SortStableFunc(widestFirst, func(a, b *logicalTable) int { return cmp.Compare(b.settings.dimension, a.settings.dimension) })
	numVariants := make(map[string]int)
	for _, t := range widestFirst {
		t.settings.variant = numVariants[t.keySpace]
		numVariants[t.keySpace]++
	}
	return tables
}

func keySpaceOf(m *model.Model, embedding int) string {
	return m.KeySpaces()[m.EmbeddedCategory(embedding)]
}

// resolve completes the settings of the table. A member that leaves a setting at its default takes that of the others.
func (t *logicalTable) resolve(m *model.Model, sources []int, settings training.Embeddings) error {
	embeddings, s := m.Embeddings(), &t.settings
	first := embeddings[t.members[0]]
	s.frozen, s.source = first.Frozen, noTable
	var vectors string
	for _, member := range t.members {
		e, conflict := embeddings[member], ""
		switch {
		case e.Frozen != s.frozen:
			conflict = "only one is frozen"
		case !agree(&s.initializer, e.Initializer):
			conflict = "their initializers differ"
		case !agree(&s.optimizer, settings.OptimizerOf(e.Name)):
			conflict = "their optimizers differ"
		case !agree(&vectors, settings.VectorsOf(e.Name)):
			conflict = "each starts from a table"
		}
		if conflict != "" {
			return fmt.Errorf("embeddings %s and %s share their rows through 'as', but %s; configure them alike, or remove 'as' from the category",
				first.Name, e.Name, conflict)
		}
		if s.source == noTable {
			s.source = sources[member]
		}
	}
	if !s.frozen {
		return nil
	}
	if settings[first.Name].Optimizer.Name != "" {
		return fmt.Errorf("embeddings.%s.optimizer: the module freezes this embedding; remove the setting, or let its weight require a gradient", first.Name)
	}
	s.optimizer = optim.Spec{} // That of an enclosing module applies to its other embeddings.
	return nil
}

// agree stores value in shared if that is still zero. It reports false if both are set, and differ.
func agree[T comparable](shared *T, value T) bool {
	*shared = cmp.Or(*shared, value)
	return cmp.Or(value, *shared) == *shared
}

// sharingNotes explains each key space in which 'as' leaves a column without shared rows, or has a choice of rows to share.
func sharingNotes(m *model.Model, tables []*logicalTable) (notes []string) {
	embeddings := m.Embeddings()
	for _, t := range tables {
		if t.settings.variant != 1 {
			continue
		}
		var groups []string
		categories, sharing, dimensions := make(map[int]bool), make(map[int]bool), make(map[int]bool)
		for _, other := range tables {
			if other.keySpace != t.keySpace {
				continue
			}
			var names []string
			for _, member := range other.members {
				names = append(names, embeddings[member].Name)
				categories[m.EmbeddedCategory(member)] = true
				if len(other.members) > 1 {
					sharing[m.EmbeddedCategory(member)] = true
				}
			}
			dimensions[other.settings.dimension] = true
			groups = append(groups, "("+strings.Join(names, ", ")+")")
		}
		if len(categories) > 1 && (len(sharing) < len(categories) || len(dimensions) < len(groups)) {
			notes = append(notes, fmt.Sprintf("the embeddings that read %s through 'as' have %d separate tables: %s; "+
				"embeddings of different columns share rows if their dimensions are equal, and are paired in the order of their names",
				t.keySpace, len(groups), strings.Join(groups, ", ")))
		}
	}
	return notes
}
