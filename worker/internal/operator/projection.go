package operator

import (
	"cmp"
	"context"
	"slices"

	"github.com/weir-ml/weir/dataloader"
)

// A transformation reads a table's column only if the column is an input or a copy. An input is needed as a string by a
// formula or key, and a copy reaches the output unchanged. Each column has a slot in the record, which stays empty if the
// column is neither. A column that is both gets a second slot at the end of the record, unless the string also serves as
// the copy.

// inputTable is the source of a transformation, or the table of a join.
type inputTable struct {
	source    dataloader.Source
	names     []string // the names of the columns that the table adds to the record
	firstSlot int

	copy   *dataloader.Copy
	inputs []string // columns that are read in addition to the copies
	slots  []int    // the slots of the copies, then of the inputs
}

// fill stores the fields of one of the table's records in their slots.
func (in *inputTable) fill(record, fields []string) {
	for i, slot := range in.slots {
		record[slot] = fields[i]
	}
}

// outputColumn is a column of the output, and the slot that holds its values.
type outputColumn struct {
	field dataloader.Field
	slot  int
}

// inputIndex is columnIndex for a column that a formula or key reads.
func (t *transformation) inputIndex(name string) (int, error) {
	index, err := t.columnIndex(name)
	if err == nil {
		t.isInput[index] = true
	}
	return index, err
}

// copiedFrom returns the slot of the table column that a column of the result copies, or -1 if it is computed.
func (t *transformation) copiedFrom(index int) int {
	if t.groups != nil {
		if index >= len(t.groups.keyCols.indices) {
			return -1
		}
		index = t.groups.keyCols.indices[index]
	}
	if slices.ContainsFunc(t.computed, func(c *computedColumn) bool { return c.index == index }) {
		return -1
	}
	return index
}

// planOutput decides which columns each table reads, and sets t.output. selected has indices into t.columns.
func (t *transformation) planOutput(ctx context.Context, selected []int) error {
	copies := make(map[int]*outputColumn) // by the slot of the original
	for _, index := range selected {
		if slot := t.copiedFrom(index); slot >= 0 {
			copies[slot] = &outputColumn{slot: slot}
		}
	}
	if err := t.project(ctx, t.source, copies); err != nil {
		return err
	}
	for _, j := range t.joins {
		if err := t.project(ctx, j.table, copies); err != nil {
			return joinError(j.data, err)
		}
	}
	for _, index := range selected {
		column := outputColumn{t.columns[index], index}
		original := t.copiedFrom(index)
		if original >= 0 {
			column.field = copies[original].field
			if slot := copies[original].slot; slot != original {
				column.slot = t.carry(slot)
			}
		}
		column.field.Name = cmp.Or(t.config.Rename[t.columns[index].Name], t.config.Rename[column.field.Name], column.field.Name)
		t.output = append(t.output, column)
	}
	return nil
}

// carry maps a column's second slot in the record to the slot in which the writer finds its value. The two differ only
// with grouping, because groups have their own records.
func (t *transformation) carry(slot int) int {
	if t.groups == nil {
		return slot
	}
	t.groups.carried = append(t.groups.carried, slot)
	return len(t.columns) + len(t.groups.carried) - 1
}

// project plans the reading of a table, and completes its entries in copies.
func (t *transformation) project(ctx context.Context, table *inputTable, copies map[int]*outputColumn) (err error) {
	var names []string
	var columns []*outputColumn
	for i, name := range table.names {
		if column := copies[table.firstSlot+i]; column != nil {
			names, columns = append(names, name), append(columns, column)
		}
	}
	if table.copy, err = t.step.planCopy(ctx, t.step.files().Open, table.source, names, t.config.To); err != nil {
		return err
	}
	for i, column := range columns {
		column.field = table.copy.Fields[i]
		if t.isInput[column.slot] && !table.copy.IsString(i) {
			column.slot = t.numSlots
			t.numSlots++
		}
		table.slots = append(table.slots, column.slot)
	}
	for i, name := range table.names {
		if slot := table.firstSlot + i; t.isInput[slot] && !slices.Contains(table.slots, slot) {
			table.inputs = append(table.inputs, name)
			table.slots = append(table.slots, slot)
		}
	}
	return nil
}
