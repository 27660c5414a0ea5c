// Package tfrecord reads TFRecord files of tf.Example messages. A feature with one value is a column. A list of numbers
// has a column per element: name0, name1, and so on. A list of strings is a list, which each(column) can read. Start
// with NewReader.
//
// A file is a sequence of little-endian frames (see record_writer.h and feature.proto in TensorFlow):
//
//	size  content
//	8     length of the data
//	4     masked CRC-32C of the length
//	…     data: a tf.Example
//	4     masked CRC-32C of the data
package tfrecord

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// maxExampleBytes limits the size of a record.
const maxExampleBytes = 64 << 20

var crcTable = crc32.MakeTable(crc32.Castagnoli)

// maskedCRC returns the checksum of a frame. The format masks it because a plain CRC is weak for data that embeds CRCs.
func maskedCRC(data []byte) uint32 {
	sum := crc32.Checksum(data, crcTable)
	return (sum>>15 | sum<<17) + 0xa282ead8
}

// source decodes one tf.Example per frame. Messages number records from 0.
type source struct {
	name     string
	in       *bufio.Reader
	record   int   // index of the current record
	offset   int64 // its offset in the uncompressed file
	end      int64 // offset of the next record
	data     []byte
	sum      uint32 // stored checksum of data
	features map[string]*featureColumns
	values   []tabular.Value // values of the current feature
}

// featureColumns holds the column index of each value of a feature.
type featureColumns struct{ columns []int }

// NewReader returns a reader for a TFRecord file. name is used in messages.
func NewReader(name string, content io.Reader) (*tabular.RowReader, error) {
	return tabular.NewNamedReader(name, &source{
		name: name, in: bufio.NewReaderSize(content, tabular.BufferBytes), record: -1, features: make(map[string]*featureColumns),
	}), nil
}

func (s *source) Position() string {
	return fmt.Sprintf("%s, record %d at byte %d", s.name, s.record, s.offset)
}

func (s *source) Next() error {
	s.record++
	s.offset = s.end
	var head [12]byte
	if _, err := io.ReadFull(s.in, head[:]); err != nil {
		if errors.Is(err, io.EOF) {
			return io.EOF
		}
		return s.readError(err)
	}
	length := binary.LittleEndian.Uint64(head[:])
	if maskedCRC(head[:8]) != binary.LittleEndian.Uint32(head[8:]) {
		if s.record == 0 {
			return fmt.Errorf("%s is not a TFRecord file, or it is compressed and its name does not end in .gz", s.name)
		}
		return fmt.Errorf("%s: checksum mismatch in the record length; the file is damaged", s.Position())
	}
	if length > maxExampleBytes {
		return fmt.Errorf("%s: the record is too large: got %d bytes, the limit is %d MiB", s.Position(), length, maxExampleBytes>>20)
	}
	// Grow the buffer as data arrives, so that a false length cannot force a large allocation.
	s.data = s.data[:0]
	for missing := int(length) + 4; missing > 0; missing = int(length) + 4 - len(s.data) {
		part := min(missing, max(len(s.data), tabular.BufferBytes))
		s.data = append(s.data, make([]byte, part)...)
		if _, err := io.ReadFull(s.in, s.data[len(s.data)-part:]); err != nil {
			return s.readError(err)
		}
	}
	s.sum = binary.LittleEndian.Uint32(s.data[length:])
	s.data = s.data[:length]
	s.end += int64(len(head)) + int64(length) + 4
	return nil
}

func (s *source) readError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New("the file is truncated in the middle of the record")
	}
	return fmt.Errorf("%s: %w", s.Position(), err)
}

func (s *source) Decode(r *tabular.RowReader) error {
	if maskedCRC(s.data) != s.sum {
		return errors.New("checksum mismatch in the record; the file is damaged")
	}
	return eachField(s.data, func(number protowire.Number, features []byte, _ uint64) error {
		if number != 1 {
			return nil
		}
		return eachField(features, func(number protowire.Number, entry []byte, _ uint64) error {
			if number != 1 {
				return nil
			}
			return s.decodeFeature(r, entry)
		})
	})
}

// decodeFeature decodes one entry of the map from feature names to lists.
func (s *source) decodeFeature(r *tabular.RowReader, entry []byte) error {
	var name, list []byte
	err := eachField(entry, func(number protowire.Number, content []byte, _ uint64) error {
		switch number {
		case 1:
			name = content
		case 2:
			list = content
		}
		return nil
	})
	if err != nil {
		return err
	}
	s.values = s.values[:0]
	if err := eachField(list, s.decodeList); err != nil {
		return fmt.Errorf("feature %s: %w", tabular.Excerpt(string(name)), err)
	}
	if len(s.values) == 0 {
		return nil
	}
	if s.values[0].Kind == tabular.String && len(s.values) > 1 {
		elements := make([]string, len(s.values))
		for i := range s.values {
			elements[i] = s.values[i].Text()
		}
		s.values = append(s.values[:0], tabular.ListValue(elements))
	}
	feature := s.features[string(name)]
	if feature == nil {
		feature = new(featureColumns)
		for i := range s.values {
			column, err := r.Find(tabular.ElementName(string(name), i, len(s.values)))
			if err != nil {
				return err
			}
			feature.columns = append(feature.columns, column)
		}
		s.features[string(name)] = feature
	}
	if len(feature.columns) != len(s.values) {
		return fmt.Errorf("feature %s has %d values, but had %d in an earlier record; only fixed-length lists can be read as columns",
			tabular.Excerpt(string(name)), len(s.values), len(feature.columns))
	}
	for i, column := range feature.columns {
		if err := r.Fill(column, s.values[i]); err != nil {
			return err
		}
	}
	return nil
}

// decodeList appends the values of a Feature. kind is its field number: 1 for bytes, 2 for floats and 3 for integers.
func (s *source) decodeList(kind protowire.Number, list []byte, _ uint64) error {
	return eachField(list, func(number protowire.Number, content []byte, scalar uint64) error {
		if number != 1 {
			return nil
		}
		if kind == 1 {
			return s.add(tabular.Value{Kind: tabular.String, Str: string(content)})
		}
		if content == nil { // not packed
			return s.add(exampleNumber(kind, scalar))
		}
		for len(content) > 0 {
			value, n := uint64(0), 0
			if kind == 2 {
				var bits uint32
				bits, n = protowire.ConsumeFixed32(content)
				value = uint64(bits)
			} else {
				value, n = protowire.ConsumeVarint(content)
			}
			if n < 0 {
				return protowire.ParseError(n)
			}
			if err := s.add(exampleNumber(kind, value)); err != nil {
				return err
			}
			content = content[n:]
		}
		return nil
	})
}

func (s *source) add(value tabular.Value) error {
	if len(s.values) == tabular.MaxColumns {
		return fmt.Errorf("more than %d values", tabular.MaxColumns)
	}
	s.values = append(s.values, value)
	return nil
}

func exampleNumber(kind protowire.Number, value uint64) tabular.Value {
	if kind == 2 {
		return tabular.Value{Kind: tabular.Float32, Float: float64(math.Float32frombits(uint32(value)))}
	}
	return tabular.Value{Kind: tabular.Integer, Int: int64(value)}
}

// eachField calls visit for every field of a protobuf message, with its content if it is length-delimited, or else its
// numeric value.
func eachField(message []byte, visit func(number protowire.Number, content []byte, value uint64) error) error {
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeTag(message)
		if n < 0 {
			return fmt.Errorf("not a tf.Example: %w", protowire.ParseError(n))
		}
		message = message[n:]
		var content []byte
		var value uint64
		switch kind {
		case protowire.BytesType:
			content, n = protowire.ConsumeBytes(message)
			content = content[:len(content):len(content)]
		case protowire.VarintType:
			value, n = protowire.ConsumeVarint(message)
		case protowire.Fixed32Type:
			var bits uint32
			bits, n = protowire.ConsumeFixed32(message)
			value = uint64(bits)
		default:
			n = protowire.ConsumeFieldValue(number, kind, message)
		}
		if n < 0 {
			return fmt.Errorf("not a tf.Example: %w", protowire.ParseError(n))
		}
		if err := visit(number, content, value); err != nil {
			return err
		}
		message = message[n:]
	}
	return nil
}
