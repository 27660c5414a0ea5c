package parquet

import (
	"encoding/binary"
	"slices"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// Hide returns a view of a file without the named top-level columns, for NewReader. The view is the file followed by a
// second footer, so all offsets remain valid.
func Hide(in tabular.Input, names []string) (_ tabular.Input, err error) {
	if len(names) == 0 {
		return in, nil
	}
	defer recoverCorruption(&err)
	file, metadata, err := openFooter(in)
	if err != nil {
		return nil, err
	}
	element, leaf := 1, 0 // where the next column starts in the schema, after the root, and in a row group
	for _, column := range file.Root().Columns() {
		numElements, numLeaves := subtreeSize(column)
		if !slices.Contains(names, column.Name()) {
			element += numElements
			leaf += numLeaves
			continue
		}
		metadata.Schema = slices.Delete(metadata.Schema, element, element+numElements)
		metadata.Schema[0].NumChildren.V--
		for i := range metadata.RowGroups {
			group := &metadata.RowGroups[i]
			group.Columns = slices.Delete(group.Columns, leaf, leaf+numLeaves)
			group.SortingColumns = nil // Like ColumnOrders, they refer to columns by position.
		}
	}
	metadata.ColumnOrders = nil
	footer, err := thrift.Marshal(new(thrift.CompactProtocol), metadata)
	if err != nil {
		return nil, err
	}
	footer = binary.LittleEndian.AppendUint32(footer, uint32(len(footer)))
	return extendedInput{in, append(footer, Magic...)}, nil
}

// subtreeSize returns the number of a column's schema elements, and how many of them store values.
func subtreeSize(column *parquet.Column) (numElements, numLeaves int) {
	if column.Leaf() {
		return 1, 1
	}
	for _, child := range column.Columns() {
		elements, leaves := subtreeSize(child)
		numElements += elements
		numLeaves += leaves
	}
	return numElements + 1, numLeaves
}

// extendedInput is a file that, for random access, continues with end.
type extendedInput struct {
	tabular.Input
	end []byte
}

func (in extendedInput) Size() int64 { return in.Input.Size() + int64(len(in.end)) }

func (in extendedInput) ReadAt(p []byte, offset int64) (int, error) {
	return patchedFile{in.Input, in.Input.Size(), in.end}.ReadAt(p, offset)
}
