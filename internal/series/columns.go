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

// Large and compacted chunks use a zstd-compressed columnar format, with one column per metric. The key differs from
// that of other chunks only in its suffix: LINEAGE-FIRST-LAST-COPY.columns.zst.
//
//	a line of JSON     columnsHeader
//	step of each row   uvarint: delta from the previous row; the first from 0
//	time of each row   varint: delta from the previous row in milliseconds; the first from 0
//	for each metric:
//	  row indexes      uvarint: delta from the previous index; omitted if the metric has every row
//	  values           float64, little-endian

const (
	columnsFormat = 2
	columnsSuffix = ".columns.zst"
	// maxRows is the largest row count that a reader accepts. No training job has that many steps.
	maxRows = 1 << 31
	// maxColumnsBytes limits the decompressed size, so that a corrupt object cannot exhaust memory.
	maxColumnsBytes = 1 << 30
)

type columnsHeader struct {
	Format  int    `json:"format"`
	Lineage uint32 `json:"lineage"`
	// After is Chunk.After. Compact sets Whole instead of After, to indicate that the object contains all earlier chunks.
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

// encodeColumns encodes a series in the columnar format. The caller sets After or Whole in head; the other fields are
// filled in.
func (s *Series) encodeColumns(head columnsHeader) ([]byte, error) {
	head.Format = columnsFormat
	head.Lineage = s.lineage
	head.Repeats = s.rollbacks
	head.Rows = len(s.steps)
	head.Metrics = []columnLength{}
	for _, name := range s.Metrics() {
		head.Metrics = append(head.Metrics, columnLength{name, len(s.metrics[name].values)})
	}
	text, err := json.Marshal(head)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	zw, err := zstd.NewWriter(&b, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	if err != nil {
		return nil, err
	}
	// Write errors are sticky, and reported by Flush.
	w := bufio.NewWriterSize(zw, 1<<16)
	_, _ = w.Write(append(text, '\n'))
	var buf [binary.MaxVarintLen64]byte
	prev := uint64(0)
	for _, step := range s.steps {
		_, _ = w.Write(buf[:binary.PutUvarint(buf[:], step-prev)])
		prev = step
	}
	prevTime := int64(0)
	for _, ts := range s.times {
		_, _ = w.Write(buf[:binary.PutVarint(buf[:], ts-prevTime)])
		prevTime = ts
	}
	for _, metric := range head.Metrics {
		c := s.metrics[metric.Name]
		if len(c.rows) < len(s.steps) {
			prev := uint32(0)
			for _, row := range c.rows {
				_, _ = w.Write(buf[:binary.PutUvarint(buf[:], uint64(row-prev))])
				prev = row
			}
		}
		for _, value := range c.values {
			_, _ = w.Write(binary.LittleEndian.AppendUint64(buf[:0], math.Float64bits(value)))
		}
	}
	if err := errors.Join(w.Flush(), zw.Close()); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}

func decodeColumns(content []byte) (s *Series, head columnsHeader, err error) {
	zr, err := zstd.NewReader(bytes.NewReader(content), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(8<<20))
	if err != nil {
		return nil, head, err
	}
	defer zr.Close()
	r := bufio.NewReaderSize(io.LimitReader(zr, maxColumnsBytes), 1<<16)
	text, err := r.ReadBytes('\n')
	if err != nil {
		return nil, head, noEOF(err)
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
	s = &Series{lineage: head.Lineage, rollbacks: head.Repeats, metrics: make(map[string]*column)}
	if s.steps, err = readAscending[uint64](r, head.Rows, maxStep); err != nil {
		return nil, head, err
	}
	s.times = make([]int64, 0, len(s.steps))
	prevTime := int64(0)
	for range s.steps {
		delta, err := binary.ReadVarint(r)
		if err != nil {
			return nil, head, noEOF(err)
		}
		prevTime += delta
		s.times = append(s.times, prevTime)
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
			if c.rows, err = readAscending[uint32](r, metric.Values, uint64(len(s.steps))-1); err != nil {
				return nil, head, err
			}
		}
		if c.values, err = readFloats(r, metric.Values); err != nil {
			return nil, head, err
		}
		s.metrics[metric.Name] = c
	}
	return s, head, nil
}

// maxPrealloc is how many values the decoder allocates before reading them, since counts in the header are untrusted.
const maxPrealloc = 1 << 13

// readAscending reads n delta-encoded, strictly ascending numbers that do not exceed limit.
func readAscending[T uint32 | uint64](r *bufio.Reader, n int, limit uint64) ([]T, error) {
	list := make([]T, 0, min(n, maxPrealloc))
	value := uint64(0)
	for i := range n {
		delta, err := binary.ReadUvarint(r)
		if err != nil {
			return nil, noEOF(err)
		}
		if delta > limit-value || (delta == 0 && i > 0) {
			return nil, fmt.Errorf("values must be in ascending order, but %d follows %d", value+delta, value)
		}
		value += delta
		list = append(list, T(value))
	}
	return list, nil
}

func readFloats(r io.Reader, n int) ([]float64, error) {
	values := make([]float64, 0, min(n, maxPrealloc))
	buffer := make([]byte, 8*min(n, maxPrealloc))
	for len(values) < n {
		part := buffer[:8*min(n-len(values), maxPrealloc)]
		if _, err := io.ReadFull(r, part); err != nil {
			return nil, noEOF(err)
		}
		for ; len(part) > 0; part = part[8:] {
			values = append(values, math.Float64frombits(binary.LittleEndian.Uint64(part)))
		}
	}
	return values, nil
}

// noEOF converts io.EOF to io.ErrUnexpectedEOF.
func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
