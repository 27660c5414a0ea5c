package npy

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/kernel"
)

// Constants of the file format.
const (
	magic          = "\x93NUMPY"
	maxHeaderBytes = 1 << 20
	maxItemBytes   = 1 << 16
	// defaultPrefix names the columns of a standalone array f0, f1, …, as XGBoost does.
	defaultPrefix = "f"
)

// array streams the records of one NumPy array.
type array struct {
	tabular.ArrayFile        // Name includes the name of the array within an archive.
	items             []item // elements of a record, excluding padding
	size              int    // bytes per record
	buffer            []byte // the current record, or the whole array if columnMajor is set
	columnMajor       bool   // Fortran order
}

// item describes one element of a record.
type item struct {
	column string
	offset int // byte offset in the record
	dtype
}

// dtype describes the encoding of an element.
type dtype struct {
	size   int
	decode func(elem []byte) tabular.Value // nil for the alignment padding of a structured type
}

// newArray reads the header of an array. Columns without a name are named after prefix.
func newArray(name, prefix string, content io.Reader) (*array, error) {
	a := &array{ArrayFile: tabular.ArrayFile{Name: name, Content: bufio.NewReaderSize(content, tabular.BufferBytes)}}
	header, err := a.readHeader()
	if err != nil {
		return nil, err
	}
	if a.items, a.Records, a.columnMajor, err = parseHeader(header, prefix); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	for i := range a.items {
		a.items[i].offset = a.size
		a.size += a.items[i].size
	}
	a.items = slices.DeleteFunc(a.items, func(it item) bool { return it.decode == nil })
	if !a.columnMajor {
		a.buffer = make([]byte, a.size)
		return a, nil
	}
	if a.size > 0 && a.Records > tabular.MaxLoadedBytes/a.size {
		return nil, fmt.Errorf("%s is stored in column-major order and needs more than %d MiB of memory to read; "+
			"convert it with numpy.ascontiguousarray before saving",
			name, tabular.MaxLoadedBytes>>20)
	}
	a.buffer, err = io.ReadAll(io.LimitReader(a.Content, int64(a.Records)*int64(a.size)))
	if err == nil && len(a.buffer) < a.Records*a.size {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return nil, a.ReadError(err, "the array")
	}
	return a, nil
}

func (a *array) readHeader() (string, error) {
	var head [12]byte
	if _, err := io.ReadFull(a.Content, head[:10]); err != nil {
		return "", a.ReadError(err, "the header")
	}
	if string(head[:6]) != magic || head[6] < 1 || head[6] > 3 {
		return "", fmt.Errorf("%s is not a NumPy array: it starts with % x", a.Name, head[:8])
	}
	length := int(binary.LittleEndian.Uint16(head[8:]))
	if head[6] > 1 {
		if _, err := io.ReadFull(a.Content, head[10:]); err != nil {
			return "", a.ReadError(err, "the header")
		}
		if length32 := binary.LittleEndian.Uint32(head[8:]); length32 > maxHeaderBytes {
			return "", fmt.Errorf("%s: the header is too large: got %d bytes, the limit is %d MiB", a.Name, length32, maxHeaderBytes>>20)
		} else {
			length = int(length32)
		}
	}
	header := make([]byte, length)
	if _, err := io.ReadFull(a.Content, header); err != nil {
		return "", a.ReadError(err, "the header")
	}
	return string(header), nil
}

var (
	descrPattern   = regexp.MustCompile(`'descr': *(?:'([^']*)'|\[(.*?)\], *')`)
	shapePattern   = regexp.MustCompile(`'shape': *\(([0-9, ]*)\)`)
	fortranPattern = regexp.MustCompile(`'fortran_order': *True`)
	fieldPattern   = regexp.MustCompile(`\('([^']*)', *'([^']*)'\)`)
)

// parseHeader returns the elements of a record, the number of records, and whether the array is in column-major order.
func parseHeader(header, prefix string) (items []item, records int, columnMajor bool, err error) {
	descr := descrPattern.FindStringSubmatch(header)
	shape := shapePattern.FindStringSubmatch(header)
	if descr == nil || shape == nil {
		return nil, 0, false, fmt.Errorf("invalid header %s", tabular.Excerpt(header))
	}
	records, width := -1, 1
	dimensions := 0
	for text := range strings.SplitSeq(shape[1], ",") {
		text = strings.TrimSpace(text)
		if text == "" {
			continue
		}
		n, err := strconv.Atoi(text)
		switch {
		case err != nil:
			return nil, 0, false, fmt.Errorf("invalid array shape (%s): a dimension is out of range", shape[1])
		case records < 0:
			records = n
		case n == 0 || n > tabular.MaxColumns/width:
			return nil, 0, false, fmt.Errorf("invalid record size %d × %d: a record must have between 1 and %d values", width, n, tabular.MaxColumns)
		default:
			width *= n
		}
		dimensions++
	}
	if records < 0 {
		return nil, 0, false, errScalar
	}
	columnMajor = fortranPattern.MatchString(header) && dimensions > 1
	if columnMajor && dimensions > 2 {
		return nil, 0, false, errors.New("arrays in Fortran order are supported only up to two dimensions; " +
			"convert the array with numpy.ascontiguousarray before saving")
	}
	if descr[2] != "" {
		if dimensions > 1 {
			return nil, 0, false, errors.New("a structured array must be one-dimensional")
		}
		items, err = parseStructType(descr[2])
		return items, records, columnMajor, err
	}
	elem, err := parseDtype(descr[1])
	if err != nil {
		return nil, 0, false, err
	}
	for i := range width {
		items = append(items, item{column: tabular.ElementName(prefix, i, width), dtype: elem})
	}
	return items, records, columnMajor, nil
}

// errScalar rejects a zero-dimensional array.
var errScalar = errors.New("the array is a scalar; expected at least one dimension, with one row per record")

// parseStructType parses the fields of a structured type, such as ('x', '<f4'), ('y', '<i8').
func parseStructType(descr string) (items []item, err error) {
	matches := fieldPattern.FindAllStringSubmatch(descr, tabular.MaxColumns+1)
	if len(matches) != strings.Count(descr, "(") || len(matches) == 0 {
		return nil, fmt.Errorf("structured type [%.80s] is not supported; all fields must be scalars", descr)
	}
	values := 0
	for _, d := range matches {
		descr, isPadding := d[2], d[1] == "" && strings.HasPrefix(d[2], "|V")
		if isPadding {
			descr = "|S" + descr[2:] // a byte string of the same size
		}
		elem, err := parseDtype(descr)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", d[1], err)
		}
		if isPadding {
			elem.decode = nil
		} else {
			values++
		}
		items = append(items, item{column: d[1], dtype: elem})
	}
	if values == 0 {
		return nil, fmt.Errorf("structured type [%.80s] has no fields", descr)
	}
	return items, nil
}

// parseDtype parses an element type such as <f4: byte order, kind and size.
func parseDtype(descr string) (dtype, error) {
	errUnsupported := fmt.Errorf("element type %s is not supported; use numbers, booleans or strings", tabular.Excerpt(descr))
	if len(descr) < 3 {
		return dtype{}, errUnsupported
	}
	size, err := strconv.Atoi(descr[2:])
	if err != nil || size < 1 || size > maxItemBytes {
		return dtype{}, errUnsupported
	}
	var order binary.ByteOrder = binary.LittleEndian
	if descr[0] == '>' {
		order = binary.BigEndian
	}
	t := dtype{size: size}
	switch kind := descr[1:2]; kind {
	case "S":
		t.decode = func(b []byte) tabular.Value {
			return tabular.Value{Kind: tabular.String, Str: strings.TrimRight(string(b), "\x00")}
		}
	case "U": // UTF-32
		t.size *= 4
		t.decode = func(b []byte) tabular.Value { return tabular.Value{Kind: tabular.String, Str: utf32Text(b, order)} }
	default:
		t.decode = numberDecoders(order)[descr[1:]]
		if t.decode == nil {
			return dtype{}, errUnsupported
		}
	}
	return t, nil
}

func numberDecoders(order binary.ByteOrder) map[string]func([]byte) tabular.Value {
	integer := func(x int64) tabular.Value { return tabular.Value{Kind: tabular.Integer, Int: x} }
	return map[string]func([]byte) tabular.Value{
		"b1": func(b []byte) tabular.Value { return tabular.Value{Kind: tabular.Boolean, Int: int64(min(b[0], 1))} },
		"i1": func(b []byte) tabular.Value { return integer(int64(int8(b[0]))) },
		"i2": func(b []byte) tabular.Value { return integer(int64(int16(order.Uint16(b)))) },
		"i4": func(b []byte) tabular.Value { return integer(int64(int32(order.Uint32(b)))) },
		"i8": func(b []byte) tabular.Value { return integer(int64(order.Uint64(b))) },
		"u1": func(b []byte) tabular.Value { return integer(int64(b[0])) },
		"u2": func(b []byte) tabular.Value { return integer(int64(order.Uint16(b))) },
		"u4": func(b []byte) tabular.Value { return integer(int64(order.Uint32(b))) },
		"u8": func(b []byte) tabular.Value {
			if x := order.Uint64(b); x > math.MaxInt64 {
				return tabular.Value{Kind: tabular.Decimal, Str: strconv.FormatUint(x, 10)}
			} else {
				return integer(int64(x))
			}
		},
		"f2": func(b []byte) tabular.Value {
			f32 := [1]float32{}
			kernel.FromFloat16(f32[:], []uint16{order.Uint16(b)})
			return tabular.Value{Kind: tabular.Float32, Float: float64(f32[0])}
		},
		"f4": func(b []byte) tabular.Value {
			return tabular.Value{Kind: tabular.Float32, Float: float64(math.Float32frombits(order.Uint32(b)))}
		},
		"f8": func(b []byte) tabular.Value {
			return tabular.Value{Kind: tabular.Float64, Float: math.Float64frombits(order.Uint64(b))}
		},
	}
}

func utf32Text(b []byte, order binary.ByteOrder) string {
	var text []byte
	for ; len(b) >= 4; b = b[4:] {
		text = utf8.AppendRune(text, rune(order.Uint32(b)))
	}
	return strings.TrimRight(string(text), "\x00")
}

// read advances to the given record. It returns io.EOF after the last one.
func (a *array) read(record int) error {
	if a.columnMajor && record < a.Records {
		return nil
	}
	return a.ReadInto(a.buffer, record)
}

// elements returns an accessor for each element of a record.
func (a *array) elements() []element {
	elements := make([]element, len(a.items))
	for i, it := range a.items {
		elements[i] = element{array: a, offset: it.offset, dtype: it.dtype}
		if a.columnMajor { // All elements have the same size.
			elements[i].offset *= a.Records
			elements[i].stride = it.size
		}
	}
	return elements
}

// element locates one column's values in the buffer of its array.
type element struct {
	dtype
	array          *array
	offset, stride int // offset for record 0, and stride between records
}

func (e *element) value(record int) tabular.Value {
	pos := e.offset + record*e.stride
	return e.decode(e.array.buffer[pos : pos+e.size])
}
