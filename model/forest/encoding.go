package forest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
)

// The serialization. An integer or a flag is an unsigned varint, a float is 8 bytes in little-endian order, and a list
// or a string is its length followed by its elements.
//
//	file     "weirtree", format, link, link scale, [base score], [feature], [tree], has offset*, offset*, CRC-32 of all that (4 bytes)
//	feature  name, categorical, [category], [key], [code]*
//	offset   feature, log
//	tree     output, width, [vector element], [node]
//	leaf     0, cover, value
//	split    left, cover, right, feature, missing left, zero is missing, gain, [category], threshold if there is none
//
// Format 1 lacks the parts with an asterisk, and is written unless the forest needs them.
const (
	magic       = "weirtree"
	formatFirst = 1
	format      = 2
)

// MarshalBinary returns the canonical serialization of a valid forest. It omits the fields that a node does not use.
func (f *Forest) MarshalBinary() ([]byte, error) {
	if err := f.Validate(); err != nil {
		return nil, err
	}
	e := &encoder{[]byte(magic)}
	version := uint64(formatFirst)
	if f.Offset != nil || f.SharesCodes() {
		version = format
	}
	e.uint(version)
	e.uint(uint64(f.Link))
	e.float(f.LinkScale)
	encodeList(e, f.Base, e.float)
	encodeList(e, f.Features, func(c Feature) {
		e.string(c.Name)
		e.flag(c.Categorical)
		encodeList(e, c.Categories, e.string)
		encodeList(e, c.Keys, e.uint)
		if version > formatFirst {
			encodeList(e, c.Codes, e.index)
		}
	})
	encodeList(e, f.Trees, func(t Tree) {
		e.uint(uint64(t.Output))
		e.uint(uint64(t.Width))
		encodeList(e, t.Vectors, e.float)
		encodeList(e, t.Nodes, e.node)
	})
	if version > formatFirst {
		e.flag(f.Offset != nil)
	}
	if f.Offset != nil {
		e.uint(uint64(f.Offset.Feature))
		e.flag(f.Offset.Log)
	}
	return binary.LittleEndian.AppendUint32(e.data, crc32.ChecksumIEEE(e.data)), nil
}

// UnmarshalBinary decodes and validates the result of MarshalBinary.
func (f *Forest) UnmarshalBinary(data []byte) error {
	end := len(data) - crc32.Size
	if end < len(magic) || !bytes.HasPrefix(data, []byte(magic)) {
		return errors.New("trees: unknown file format")
	}
	d := &decoder{data: data[len(magic):end]}
	version := d.uint()
	if version > format {
		return fmt.Errorf("trees: the file has format version %d, but this release supports version %d", version, format)
	}
	damaged := errors.New("trees: the file is damaged or truncated")
	if crc32.ChecksumIEEE(data[:end]) != binary.LittleEndian.Uint32(data[end:]) {
		return damaged
	}
	*f = Forest{Link: Link(min(d.uint(), uint64(numLinks))), LinkScale: d.float(), Base: decodeList(d, d.float)}
	f.Features = decodeList(d, func() Feature {
		c := Feature{Name: d.string(), Categorical: d.flag(), Categories: decodeList(d, d.string), Keys: decodeList(d, d.uint)}
		if version > formatFirst {
			c.Codes = decodeList(d, d.index)
		}
		return c
	})
	f.Trees = decodeList(d, func() Tree {
		return Tree{Output: int(d.index()), Width: int(d.index()), Vectors: decodeList(d, d.float), Nodes: decodeList(d, d.node)}
	})
	if version > formatFirst && d.flag() {
		f.Offset = &Offset{Feature: int(d.index()), Log: d.flag()}
	}
	if d.failed || len(d.data) > 0 {
		return damaged
	}
	if err := f.Validate(); err != nil {
		return fmt.Errorf("trees: %w", err)
	}
	return nil
}

type encoder struct{ data []byte }

func (e *encoder) uint(x uint64) { e.data = binary.AppendUvarint(e.data, x) }

func (e *encoder) index(x int32) { e.uint(uint64(x)) }

func (e *encoder) flag(x bool) { e.uint(uint64(bit(x))) }

func (e *encoder) float(x float64) {
	e.data = binary.LittleEndian.AppendUint64(e.data, math.Float64bits(x))
}

func (e *encoder) string(s string) {
	e.uint(uint64(len(s)))
	e.data = append(e.data, s...)
}

func (e *encoder) node(n Node) {
	e.index(n.Left)
	e.float(n.Cover)
	if n.IsLeaf() {
		e.float(n.Value)
		return
	}
	e.index(n.Right)
	e.index(n.Feature)
	e.flag(n.MissingLeft)
	e.flag(n.ZeroIsMissing)
	e.float(n.Gain)
	encodeList(e, n.Categories, e.index)
	if len(n.Categories) == 0 {
		e.float(n.Threshold)
	}
}

func encodeList[T any](e *encoder, list []T, encode func(T)) {
	e.uint(uint64(len(list)))
	for _, x := range list {
		encode(x)
	}
}

// decoder reads what encoder wrote. After the first error it returns zeros.
type decoder struct {
	data   []byte
	failed bool
}

func (d *decoder) fail() { d.data, d.failed = nil, true }

func (d *decoder) uint() uint64 {
	x, size := binary.Uvarint(d.data)
	if size <= 0 {
		d.fail()
		return 0
	}
	d.data = d.data[size:]
	return x
}

func (d *decoder) index() int32 {
	x := d.uint()
	if x > math.MaxInt32 {
		d.fail()
		return 0
	}
	return int32(x)
}

func (d *decoder) flag() bool { return d.uint() != 0 }

func (d *decoder) bytes(size uint64) []byte {
	if size > uint64(len(d.data)) {
		d.fail()
		return nil
	}
	taken := d.data[:size]
	d.data = d.data[size:]
	return taken
}

func (d *decoder) float() float64 {
	if b := d.bytes(8); b != nil {
		return math.Float64frombits(binary.LittleEndian.Uint64(b))
	}
	return 0
}

func (d *decoder) string() string { return string(d.bytes(d.uint())) }

func (d *decoder) node() Node {
	n := Node{Left: d.index(), Cover: d.float()}
	if n.IsLeaf() {
		n.Value = d.float()
		return n
	}
	n.Right, n.Feature, n.MissingLeft, n.ZeroIsMissing, n.Gain = d.index(), d.index(), d.flag(), d.flag(), d.float()
	n.Categories = decodeList(d, d.index)
	if len(n.Categories) == 0 {
		n.Threshold = d.float()
	}
	return n
}

// decodeList grows the list as it reads, so that a wrong length cannot allocate more than the data justifies.
func decodeList[T any](d *decoder, decode func() T) (list []T) {
	for count := d.uint(); count > 0 && !d.failed; count-- {
		list = append(list, decode())
	}
	return list
}
