package series

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/klauspost/compress/zstd"
)

// Many points at once, and what was joined, are an object with a column for each metric. It has the name of a chunk but for its ending,
// LINEAGE-FIRST-LAST-COPY.columns.zst, and is compressed by zstd.
//
//	a line of JSON     columnsHead
//	step of each row   varint: the distance from the one before; the first from 0
//	time of each row   signed varint: the distance from the one before in milliseconds; the first from 0
//	for each metric:
//	  its rows         varint: the distance from the one before; left out if it has all
//	  its values       float64, little endian

const (
	columnsFormat = 2
	columnsSuffix = ".columns.zst"
	// maxRows is more than a training has steps: a reader believes no more.
	maxRows = 1 << 31
	// maxColumnsBytes bounds the memory that a damaged object can take to be read.
	maxColumnsBytes = 1 << 30
)

type columnsHead struct {
	Format  int    `json:"format"`
	Lineage uint32 `json:"lineage"`
	// After is that of a chunk. Whole says instead that all chunks are in it that were there.
	After   uint64         `json:"after"`
	Whole   bool           `json:"whole,omitempty"`
	Repeats []uint64       `json:"repeats,omitempty"`
	Rows    int            `json:"rows"`
	Metrics []columnLength `json:"metrics"`
}

type columnLength struct {
	Name   string `json:"name"`
	Values int    `json:"values"`
}

// encodeColumns writes a series. head says what it is: the rest of it is filled in.
func (s *Series) encodeColumns(head columnsHead) ([]byte, error) {
	head.Format, head.Lineage, head.Repeats, head.Rows, head.Metrics = columnsFormat, s.lineage, s.repeats, len(s.steps), []columnLength{}
	for _, name := range s.Metrics() {
		head.Metrics = append(head.Metrics, columnLength{name, len(s.metrics[name].values)})
	}
	text, err := json.Marshal(head)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	compressed, err := zstd.NewWriter(&b, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	if err != nil {
		return nil, err
	}
	// Errors of w stay until it is flushed.
	w := bufio.NewWriterSize(compressed, 1<<16)
	_, _ = w.Write(append(text, '\n'))
	var number [binary.MaxVarintLen64]byte
	before := uint64(0)
	for _, step := range s.steps {
		_, _ = w.Write(number[:binary.PutUvarint(number[:], step-before)])
		before = step
	}
	told := int64(0)
	for _, at := range s.times {
		_, _ = w.Write(number[:binary.PutVarint(number[:], at-told)])
		told = at
	}
	for _, metric := range head.Metrics {
		c := s.metrics[metric.Name]
		if len(c.rows) < len(s.steps) {
			before := uint32(0)
			for _, row := range c.rows {
				_, _ = w.Write(number[:binary.PutUvarint(number[:], uint64(row-before))])
				before = row
			}
		}
		for _, value := range c.values {
			_, _ = w.Write(binary.LittleEndian.AppendUint64(number[:0], math.Float64bits(value)))
		}
	}
	if err := errors.Join(w.Flush(), compressed.Close()); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}

func decodeColumns(content []byte) (s *Series, head columnsHead, err error) {
	clear, err := zstd.NewReader(bytes.NewReader(content), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(8<<20))
	if err != nil {
		return nil, head, err
	}
	defer clear.Close()
	r := bufio.NewReaderSize(io.LimitReader(clear, maxColumnsBytes), 1<<16)
	text, err := r.ReadBytes('\n')
	if err != nil {
		return nil, head, whole(err)
	}
	if err := json.Unmarshal(text, &head); err != nil {
		return nil, head, err
	}
	if head.Format != columnsFormat {
		return nil, head, fmt.Errorf("unsupported metrics file format %d: this release supports format %d", head.Format, columnsFormat)
	}
	if head.Rows < 0 || head.Rows > maxRows {
		return nil, head, fmt.Errorf("invalid row count %d", head.Rows)
	}
	s = &Series{lineage: head.Lineage, repeats: head.Repeats, metrics: make(map[string]*column)}
	if s.steps, err = ascending[uint64](r, head.Rows, maxStep); err != nil {
		return nil, head, err
	}
	s.times = make([]int64, 0, len(s.steps))
	told := int64(0)
	for range s.steps {
		distance, err := binary.ReadVarint(r)
		if err != nil {
			return nil, head, whole(err)
		}
		told += distance
		s.times = append(s.times, told)
	}
	for _, metric := range head.Metrics {
		c := new(column)
		switch {
		case metric.Values < 0 || metric.Values > len(s.steps) || s.metrics[metric.Name] != nil:
			return nil, head, fmt.Errorf("invalid value count %d for metric %.60q", metric.Values, metric.Name)
		case metric.Values == len(s.steps):
			c.rows = make([]uint32, metric.Values)
			for i := range c.rows {
				c.rows[i] = uint32(i)
			}
		default:
			if c.rows, err = ascending[uint32](r, metric.Values, uint64(len(s.steps))-1); err != nil {
				return nil, head, err
			}
		}
		if c.values, err = floats(r, metric.Values); err != nil {
			return nil, head, err
		}
		s.metrics[metric.Name] = c
	}
	return s, head, nil
}

// atOnce is how many numbers a reader takes memory for before it has seen them.
const atOnce = 1 << 13

// ascending reads distances of numbers that all differ, up to a highest one.
func ascending[T uint32 | uint64](r *bufio.Reader, n int, highest uint64) ([]T, error) {
	list := make([]T, 0, min(n, atOnce))
	number := uint64(0)
	for i := range n {
		distance, err := binary.ReadUvarint(r)
		if err != nil {
			return nil, whole(err)
		}
		if distance > highest-number || distance == 0 && i > 0 {
			return nil, fmt.Errorf("values must be in ascending order, but %d follows %d", number+distance, number)
		}
		number += distance
		list = append(list, T(number))
	}
	return list, nil
}

func floats(r io.Reader, n int) ([]float64, error) {
	values := make([]float64, 0, min(n, atOnce))
	buffer := make([]byte, 8*min(n, atOnce))
	for len(values) < n {
		part := buffer[:8*min(n-len(values), atOnce)]
		if _, err := io.ReadFull(r, part); err != nil {
			return nil, whole(err)
		}
		for ; len(part) > 0; part = part[8:] {
			values = append(values, math.Float64frombits(binary.LittleEndian.Uint64(part)))
		}
	}
	return values, nil
}

// whole says that an object ends too early.
func whole(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
