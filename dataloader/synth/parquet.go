package synth

import (
	"fmt"
	"io"

	"github.com/parquet-go/parquet-go"
)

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
		rows = append(rows, click{fmt.Sprintf("u%d", r[user]), fmt.Sprintf("i%d", r[item]), int32(r[hour]), int32(r[place]), label})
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
