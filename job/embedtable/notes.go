package embedtable

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// Earlier describes the model of a warm start.
type Earlier struct {
	Model *model.Model
	// HasUnownedRows is set if some of its rows do not record their category.
	HasUnownedRows bool
	// KeepsState is set if the job continues its optimizer state.
	KeepsState bool
}

// WarmStartNotes reports what a warm start does with the rows of the earlier model, unless it simply continues them.
func WarmStartNotes(m *model.Model, earlier Earlier, e edition.Edition) (notes []string) {
	var fresh, reset []string
	copies, copiedValues := make([]int, len(earlier.Model.Tables())), make([]int, len(earlier.Model.Tables()))
	for table, t := range m.Tables() {
		in, exists := Inherit(m, table, earlier.Model, e)
		if !exists {
			fresh = append(fresh, namesOf(m, table)...)
			continue
		}
		copies[in.Source]++
		copiedValues[in.Source] += t.Dimension
		if earlier.KeepsState && !in.KeepsState && !t.Frozen {
			reset = append(reset, namesOf(m, table)...)
		}
	}
	if fresh != nil {
		notes = append(notes, "from: the earlier model has no rows for the embeddings "+list(fresh)+", so they start from their initial values")
	}
	if reset != nil {
		notes = append(notes, "from: the embeddings "+list(reset)+" were frozen or had another optimizer, so their optimizer state is reset")
	}
	if !earlier.HasUnownedRows {
		return notes
	}
	const unowned = "from: the earlier model has rows that do not record their category, so "
	const remedy = "; 'table.expire_after' removes those that are not used"
	if dropped := droppedSpaces(m, earlier.Model); dropped != nil {
		notes = append(notes, unowned+"such rows of "+list(dropped)+" stay in the table"+remedy)
	}
	for source, t := range earlier.Model.Tables() {
		if copies[source] > 1 {
			notes = append(notes, fmt.Sprintf(unowned+"%d tables each start with a copy of them: %d values per key instead of %d"+remedy,
				copies[source], copiedValues[source], t.Dimension))
		}
	}
	return notes
}

// droppedSpaces returns the key spaces that only the earlier model has.
func droppedSpaces(m, earlier *model.Model) (dropped []string) {
	for _, space := range earlier.KeySpaces() {
		if !slices.Contains(m.KeySpaces(), space) && !slices.Contains(dropped, space) && len(m.Tables()) > 0 {
			dropped = append(dropped, space)
		}
	}
	return dropped
}

func namesOf(m *model.Model, table int) (names []string) {
	for _, e := range m.Embeddings() {
		if e.Table == table {
			names = append(names, e.Name)
		}
	}
	return names
}

func list(names []string) string {
	const maxListed = 10
	if len(names) > maxListed {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListed], ", "), len(names)-maxListed)
	}
	return strings.Join(names, ", ")
}
