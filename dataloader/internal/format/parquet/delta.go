package parquet

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/dataloader/internal/delta"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// ReadCheckpoint reads the given columns of a Delta Lake checkpoint, as delta.Log.Checkpoint specifies.
func ReadCheckpoint(name string, in tabular.Input, leaves []delta.Leaf) (columns [][][]string, err error) {
	defer recoverCorruption(&err)
	r, err := NewReader(name, in)
	if err != nil {
		return nil, err
	}
	columns = make([][][]string, len(leaves))
	for _, path := range r.file.Schema().Columns() {
		if i := slices.IndexFunc(leaves, func(l delta.Leaf) bool { return l.Matches(path) }); i >= 0 {
			leaf := r.file.Root()
			for _, name := range path {
				leaf = leaf.Column(name)
			}
			if columns[i], err = r.readLeaf(leaf); err != nil {
				return nil, fmt.Errorf("column %s: %w", strings.Join(path, "."), err)
			}
		}
	}
	return columns, nil
}

// maxCheckpointValues limits the values in one column of a Delta Lake checkpoint: files times partition columns.
const maxCheckpointValues = 4 << 20

// readLeaf returns the values of a nested column for each row.
func (r *Reader) readLeaf(leaf *parquet.Column) (rows [][]string, err error) {
	c := &columnReader{width: 1}
	c.setLeaf(r, leaf)
	defer c.release()
	total, values := int64(0), make([]parquet.Value, tabular.BlockRows)
	for group, description := range r.file.Metadata().RowGroups {
		r.group, r.groupRemaining = group, description.NumRows
		if r.groupRemaining == 0 {
			continue
		}
		neededBytes, err := c.load(r)
		if err = errors.Join(err, r.checkMemory(neededBytes)); err != nil {
			return nil, err
		}
		total += c.chunkRemaining
		if total > maxCheckpointValues {
			return nil, fmt.Errorf("too many values in the Delta Lake checkpoint column: the limit is %d; compact the table with OPTIMIZE", maxCheckpointValues)
		}
		for c.chunkRemaining > 0 {
			if err := c.nextPage(); err != nil {
				return nil, err
			}
			for page, end := c.page.Values(), error(nil); !errors.Is(end, io.EOF); {
				var n int
				if n, end = page.ReadValues(values); end != nil && !errors.Is(end, io.EOF) {
					return nil, end
				}
				for i := range values[:n] {
					if values[i].RepetitionLevel() == 0 {
						rows = append(rows, nil)
					}
					rows[len(rows)-1] = append(rows[len(rows)-1], c.exactText(&values[i]))
				}
			}
		}
	}
	return rows, nil
}
