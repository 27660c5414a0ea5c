// Package idx reads the IDX format of MNIST and similar datasets. Images and labels are separate files, such as
// train-images-idx3-ubyte.gz and train-labels-idx1-ubyte.gz. Together they form a table with the columns pixel0,
// pixel1, … and label. Start with NewArray and NewReader.
//
// Each file holds one array:
//
//	offset  size  content
//	0       2     0
//	2       1     element type; only 8, unsigned byte, is supported
//	3       1     number of dimensions
//	4       4     size of each dimension, big-endian; the first is the number of records
//	…             the elements, in row-major order
package idx

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

const (
	typeUnsignedByte = 8
	maxDimensions    = 4
	labelColumn      = "label"
)

// Array streams the records of one IDX file.
type Array struct {
	tabular.ArrayFile
	size int // bytes per record
}

// NewArray reads and validates the header of an IDX file. name is used in messages.
func NewArray(name string, content io.Reader) (*Array, error) {
	a := &Array{ArrayFile: tabular.ArrayFile{Name: name, Content: bufio.NewReader(content)}, size: 1}
	var head [4]byte
	if _, err := io.ReadFull(a.Content, head[:]); err != nil {
		return nil, a.ReadError(err, "the header")
	}
	if head[0] != 0 || head[1] != 0 || head[3] == 0 || head[3] > maxDimensions {
		return nil, fmt.Errorf("%s is not an IDX file: it starts with % x", name, head)
	}
	if head[2] != typeUnsignedByte {
		return nil, fmt.Errorf("%s has elements of type %#02x; only unsigned bytes (0x08) are supported", name, head[2])
	}
	for i := range int(head[3]) {
		var dimension [4]byte
		if _, err := io.ReadFull(a.Content, dimension[:]); err != nil {
			return nil, a.ReadError(err, "the header")
		}
		n := int64(binary.BigEndian.Uint32(dimension[:]))
		if i == 0 {
			a.Records = int(n)
			continue
		}
		if n == 0 || n*int64(a.size) >= tabular.MaxColumns { // One column is reserved for the label.
			return nil, fmt.Errorf("%s: invalid record size %d × %d: a record must have between 1 and %d values", name, a.size, n, tabular.MaxColumns-1)
		}
		a.size *= int(n)
	}
	return a, nil
}

// source reads images together with their labels. Messages number records from 0, as other tools do.
type source struct {
	images, labels *Array
	record         int    // index of the next record
	values         []byte // the current record, one byte per column
}

// NewReader returns a reader that pairs each image with its label.
func NewReader(images, labels *Array) (*tabular.RowReader, error) {
	if labels.size != 1 {
		return nil, fmt.Errorf("%s has %d values per record; a label file must have 1", labels.Name, labels.size)
	}
	if images.Records != labels.Records {
		return nil, fmt.Errorf("%s has %d records, but %s has %d; check that the files belong together",
			images.Name, images.Records, labels.Name, labels.Records)
	}
	columns := make([]string, images.size, images.size+1)
	for i := range columns {
		columns[i] = "pixel" + strconv.Itoa(i)
	}
	return tabular.NewFixedReader(images.Name, append(columns, labelColumn), &source{images: images, labels: labels, values: make([]byte, images.size+1)})
}

func (s *source) Position() string { return fmt.Sprintf("%s, record %d", s.images.Name, s.record-1) }

func (s *source) Next() error {
	pixels, label := s.values[:s.images.size], s.values[s.images.size:]
	end := s.images.ReadInto(pixels, s.record)
	if end != nil && !errors.Is(end, io.EOF) {
		return end
	}
	if err := s.labels.ReadInto(label, s.record); err != nil {
		return err
	}
	s.record++
	return nil
}

func (s *source) Value(column int) tabular.Value {
	return tabular.Value{Kind: tabular.Integer, Int: int64(s.values[column])}
}

func (s *source) Numbers(dst []float32, columns []int) (invalid int, err error) {
	for i, column := range columns {
		dst[i] = float32(s.values[column])
	}
	return 0, nil
}
