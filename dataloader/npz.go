package dataloader

import (
	"archive/zip"
	"bufio"
	"compress/flate"
	"errors"
	"fmt"
	"io"
	"strings"
)

// maxArrays limits the arrays in an archive, because each needs a buffer.
const maxArrays = 256

// source reads arrays in parallel: the single array of an NPY file, or all arrays of an NPZ archive. Messages number
// records from 0.
type npySource struct {
	name     string
	arrays   []*npyArray
	elements []npyElement // one per column
	record   int          // index of the next record
}

// NewReader returns a reader for an NPY file. name is used in messages.
func newNPYReader(name string, content io.Reader) (*rowReader, error) {
	a, err := newNPYArray(name, npyColumn, content)
	if err != nil {
		return nil, err
	}
	return newNPYRows(name, []*npyArray{a})
}

// NewArchiveReader returns a reader for all arrays of an NPZ archive. It ignores scalars, which belong to no record.
func newNPZReader(name string, in Input) (*rowReader, error) {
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
	var arrays []*npyArray
	columns := 0
	for _, file := range archive.File {
		column := strings.TrimSuffix(file.Name, ".npy")
		content, err := file.Open()
		if err != nil {
			return nil, fmt.Errorf("%s, array %s: %w", name, column, err)
		}
		a, err := newNPYArray(name+", array "+column, column, content)
		if errors.Is(err, errScalar) {
			continue
		}
		if err != nil {
			return nil, err
		}
		arrays = append(arrays, a)
		if columns += len(a.items); columns > maxColumns {
			return nil, fmt.Errorf("%s has more than %d columns", name, maxColumns)
		}
	}
	if len(arrays) == 0 {
		return nil, fmt.Errorf("%s has no array that can be read as records; expected an array with one row per record", name)
	}
	return newNPYRows(name, arrays)
}

func newNPYRows(name string, arrays []*npyArray) (*rowReader, error) {
	source := &npySource{name: name, arrays: arrays}
	var columns []string
	for _, a := range arrays {
		if a.records != arrays[0].records {
			return nil, fmt.Errorf("%s has %d records, but %s has %d; save arrays of different lengths, such as the test set, in separate files",
				arrays[0].name, arrays[0].records, a.name, a.records)
		}
		for _, item := range a.items {
			columns = append(columns, item.column)
		}
		source.elements = append(source.elements, a.elements()...)
	}
	return newFixedReader(name, columns, source)
}

func (s *npySource) Position() string { return fmt.Sprintf("%s, record %d", s.name, s.record-1) }

func (s *npySource) Next() error {
	var end error // All arrays have the same length.
	for _, a := range s.arrays {
		if end = a.read(s.record); end != nil && !errors.Is(end, io.EOF) {
			return end
		}
	}
	s.record++
	return end
}

func (s *npySource) Value(column int) Value { return s.elements[column].value(s.record - 1) }

func (s *npySource) Numbers(dst []float32, columns []int) (wrong int, err error) {
	for i, column := range columns {
		value := s.elements[column].value(s.record - 1)
		if dst[i], err = value.number(); err != nil {
			return i, err
		}
	}
	return 0, nil
}
