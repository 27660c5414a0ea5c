// Package npy reads NumPy arrays: NPY files, and the NPZ archives that numpy.savez writes. The first dimension indexes
// the records. An array with one value per record is one column, such as y. A wider array has a column per value: X0,
// X1, and so on. Start with NewReader and NewArchiveReader.
//
// An NPY file has this layout (see numpy/lib/_format_impl.py):
//
//	offset  size    content
//	0       6       "\x93NUMPY"
//	6       2       version: 1.0, 2.0 or 3.0
//	8       2 or 4  length of the header, little-endian; 4 bytes from version 2.0 on
//	…               header: {'descr': '<f4', 'fortran_order': False, 'shape': (3, 4), }
//	…               the elements
package npy

import (
	"archive/zip"
	"bufio"
	"compress/flate"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// maxArrays limits the arrays in an archive, because each needs a buffer.
const maxArrays = 256

// source reads arrays in parallel: the single array of an NPY file, or all arrays of an NPZ archive. Messages number
// records from 0.
type source struct {
	name     string
	arrays   []*array
	elements []element // one per column
	record   int       // index of the next record
}

// NewReader returns a reader for an NPY file. name is used in messages.
func NewReader(name string, content io.Reader) (*tabular.RowReader, error) {
	a, err := newArray(name, defaultPrefix, content)
	if err != nil {
		return nil, err
	}
	return newRows(name, []*array{a})
}

// NewArchiveReader returns a reader for all arrays of an NPZ archive. It ignores scalars, which belong to no record.
func NewArchiveReader(name string, in tabular.Input) (*tabular.RowReader, error) {
	archive, err := zip.NewReader(in, in.Size())
	if err != nil {
		return nil, fmt.Errorf("%s is not an .npz archive: %w", name, err)
	}
	if len(archive.File) > maxArrays {
		return nil, fmt.Errorf("%s has too many arrays: got %d, the limit is %d", name, len(archive.File), maxArrays)
	}
	// The file may be in a bucket, so use large reads.
	archive.RegisterDecompressor(zip.Deflate, func(r io.Reader) io.ReadCloser {
		return flate.NewReader(bufio.NewReaderSize(r, (64<<20)/maxArrays))
	})
	var arrays []*array
	columns := 0
	for _, file := range archive.File {
		column := strings.TrimSuffix(file.Name, ".npy")
		content, err := file.Open()
		if err != nil {
			return nil, fmt.Errorf("%s, array %s: %w", name, column, err)
		}
		a, err := newArray(name+", array "+column, column, content)
		if errors.Is(err, errScalar) {
			continue
		}
		if err != nil {
			return nil, err
		}
		arrays = append(arrays, a)
		columns += len(a.items)
		if columns > tabular.MaxColumns {
			return nil, fmt.Errorf("%s has more than %d columns", name, tabular.MaxColumns)
		}
	}
	if len(arrays) == 0 {
		return nil, fmt.Errorf("%s has no array that can be read as records; expected an array with one row per record", name)
	}
	return newRows(name, arrays)
}

func newRows(name string, arrays []*array) (*tabular.RowReader, error) {
	s := &source{name: name, arrays: arrays}
	var columns []string
	for _, a := range arrays {
		if a.Records != arrays[0].Records {
			return nil, fmt.Errorf("%s has %d records, but %s has %d; save arrays of different lengths, such as the test set, in separate files",
				arrays[0].Name, arrays[0].Records, a.Name, a.Records)
		}
		for _, it := range a.items {
			columns = append(columns, it.column)
		}
		s.elements = append(s.elements, a.elements()...)
	}
	return tabular.NewFixedReader(name, columns, s)
}

func (s *source) Position() string { return fmt.Sprintf("%s, record %d", s.name, s.record-1) }

func (s *source) Next() error {
	var end error // All arrays have the same length.
	for _, a := range s.arrays {
		end = a.read(s.record)
		if end != nil && !errors.Is(end, io.EOF) {
			return end
		}
	}
	s.record++
	return end
}

func (s *source) Value(column int) tabular.Value { return s.elements[column].value(s.record - 1) }

func (s *source) Numbers(dst []float32, columns []int) (invalid int, err error) {
	for i, column := range columns {
		value := s.elements[column].value(s.record - 1)
		if dst[i], err = value.Number(); err != nil {
			return i, err
		}
	}
	return 0, nil
}
