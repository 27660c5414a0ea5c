package dataloader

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

	"github.com/weir-ml/weir/internal/kernel"
)

// Constants of the file format.
const (
	npyMagic          = "\x93NUMPY"
	maxNPYHeaderBytes = 1 << 20
	maxNPYItemBytes   = 1 << 16
	// defaultPrefix names the columns of a standalone array f0, f1, …, as XGBoost does.
	npyColumn = "f"
)

// array streams the records of one NumPy array.
type npyArray struct {
	arrayFile             // Name includes the name of the array within an archive.
	items       []npyItem // elements of a record, excluding padding
	size        int       // bytes per record
	buffer      []byte    // the current record, or the whole array if columnMajor is set
	columnMajor bool      // Fortran order
}

// item describes one element of a record.
type npyItem struct {
	column string
	offset int // byte offset in the record
	npyType
}

// dtype describes the encoding of an element.
type npyType struct {
	size   int
	decode func(element []byte) Value // nil for the alignment padding of a structured type
}

// newArray reads the header of an array. Columns without a name are named after prefix.
func newNPYArray(name, prefix string, content io.Reader) (*npyArray, error) {
	a := &npyArray{arrayFile: arrayFile{name: name, content: bufio.NewReaderSize(content, BufferBytes)}}
	header, err := a.readHeader()
	if err != nil {
		return nil, err
	}
	if a.items, a.records, a.columnMajor, err = parseNPYHeader(header, prefix); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	for i := range a.items {
		a.items[i].offset = a.size
		a.size += a.items[i].size
	}
	a.items = slices.DeleteFunc(a.items, func(item npyItem) bool { return item.decode == nil })
	if !a.columnMajor {
		a.buffer = make([]byte, a.size)
		return a, nil
	}
	if a.size > 0 && a.records > maxLoadedBytes/a.size {
		return nil, fmt.Errorf("%s is stored in column-major order and needs more than %d MiB of memory to read; convert it with numpy.ascontiguousarray before saving",
			name, maxLoadedBytes>>20)
	}
	a.buffer, err = io.ReadAll(io.LimitReader(a.content, int64(a.records)*int64(a.size)))
	if err == nil && len(a.buffer) < a.records*a.size {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return nil, a.readError(err, "the array")
	}
	return a, nil
}

func (a *npyArray) readHeader() (string, error) {
	var head [12]byte
	if _, err := io.ReadFull(a.content, head[:10]); err != nil {
		return "", a.readError(err, "the header")
	}
	if string(head[:6]) != npyMagic || head[6] < 1 || head[6] > 3 {
		return "", fmt.Errorf("%s is not a NumPy array: it starts with % x", a.name, head[:8])
	}
	length := int(binary.LittleEndian.Uint16(head[8:]))
	if head[6] > 1 {
		if _, err := io.ReadFull(a.content, head[10:]); err != nil {
			return "", a.readError(err, "the header")
		}
		if wide := binary.LittleEndian.Uint32(head[8:]); wide > maxNPYHeaderBytes {
			return "", fmt.Errorf("%s: the header is too large: got %d bytes, the limit is %d MiB", a.name, wide, maxNPYHeaderBytes>>20)
		} else {
			length = int(wide)
		}
	}
	header := make([]byte, length)
	if _, err := io.ReadFull(a.content, header); err != nil {
		return "", a.readError(err, "the header")
	}
	return string(header), nil
}

var (
	npyDescr     = regexp.MustCompile(`'descr': *(?:'([^']*)'|\[(.*?)\], *')`)
	npyShape     = regexp.MustCompile(`'shape': *\(([0-9, ]*)\)`)
	npyColumns   = regexp.MustCompile(`'fortran_order': *True`)
	npyItemDescr = regexp.MustCompile(`\('([^']*)', *'([^']*)'\)`)
)

// parseHeader returns the elements of a record, the number of records, and whether the array is in column-major order.
func parseNPYHeader(header, prefix string) (items []npyItem, records int, columnMajor bool, err error) {
	descr, shape := npyDescr.FindStringSubmatch(header), npyShape.FindStringSubmatch(header)
	if descr == nil || shape == nil {
		return nil, 0, false, fmt.Errorf("invalid header %s", excerpt(header))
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
		case n == 0 || n > maxColumns/width:
			return nil, 0, false, fmt.Errorf("invalid record size %d × %d: a record must have between 1 and %d values", width, n, maxColumns)
		default:
			width *= n
		}
		dimensions++
	}
	if records < 0 {
		return nil, 0, false, errScalar
	}
	if columnMajor = npyColumns.MatchString(header) && dimensions > 1; columnMajor && dimensions > 2 {
		return nil, 0, false, errors.New("arrays in Fortran order are supported only up to two dimensions; convert the array with numpy.ascontiguousarray before saving")
	}
	if descr[2] != "" {
		if dimensions > 1 {
			return nil, 0, false, errors.New("a structured array must be one-dimensional")
		}
		items, err = parseStructType(descr[2])
		return items, records, columnMajor, err
	}
	element, err := parseDtype(descr[1])
	if err != nil {
		return nil, 0, false, err
	}
	for i := range width {
		items = append(items, npyItem{column: elementName(prefix, i, width), npyType: element})
	}
	return items, records, columnMajor, nil
}

// errScalar rejects a zero-dimensional array.
var errScalar = errors.New("the array is a scalar; expected at least one dimension, with one row per record")

// parseStructType parses the fields of a structured type, such as ('x', '<f4'), ('y', '<i8').
func parseStructType(descr string) (items []npyItem, err error) {
	described := npyItemDescr.FindAllStringSubmatch(descr, maxColumns+1)
	if len(described) != strings.Count(descr, "(") || len(described) == 0 {
		return nil, fmt.Errorf("structured type [%.80s] is not supported; all fields must be scalars", descr)
	}
	values := 0
	for _, d := range described {
		descr, isPadding := d[2], d[1] == "" && strings.HasPrefix(d[2], "|V")
		if isPadding {
			descr = "|S" + descr[2:] // a byte string of the same size
		}
		element, err := parseDtype(descr)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", d[1], err)
		}
		if isPadding {
			element.decode = nil
		} else {
			values++
		}
		items = append(items, npyItem{column: d[1], npyType: element})
	}
	if values == 0 {
		return nil, fmt.Errorf("structured type [%.80s] has no fields", descr)
	}
	return items, nil
}

// parseDtype parses an element type such as <f4: byte order, kind and size.
func parseDtype(descr string) (npyType, error) {
	unsupported := fmt.Errorf("element type %s is not supported; use numbers, booleans or strings", excerpt(descr))
	if len(descr) < 3 {
		return npyType{}, unsupported
	}
	size, err := strconv.Atoi(descr[2:])
	if err != nil || size < 1 || size > maxNPYItemBytes {
		return npyType{}, unsupported
	}
	var order binary.ByteOrder = binary.LittleEndian
	if descr[0] == '>' {
		order = binary.BigEndian
	}
	t := npyType{size: size}
	switch kind := descr[1:2]; kind {
	case "S":
		t.decode = func(b []byte) Value { return Value{kind: String, str: strings.TrimRight(string(b), "\x00")} }
	case "U": // UTF-32
		t.size *= 4
		t.decode = func(b []byte) Value { return Value{kind: String, str: utf32Text(b, order)} }
	default:
		if t.decode = npyNumbers(order)[descr[1:]]; t.decode == nil {
			return npyType{}, unsupported
		}
	}
	return t, nil
}

func npyNumbers(order binary.ByteOrder) map[string]func([]byte) Value {
	integer := func(x int64) Value { return Value{kind: Integer, Int: x} }
	return map[string]func([]byte) Value{
		"b1": func(b []byte) Value { return Value{kind: Boolean, Int: int64(min(b[0], 1))} },
		"i1": func(b []byte) Value { return integer(int64(int8(b[0]))) },
		"i2": func(b []byte) Value { return integer(int64(int16(order.Uint16(b)))) },
		"i4": func(b []byte) Value { return integer(int64(int32(order.Uint32(b)))) },
		"i8": func(b []byte) Value { return integer(int64(order.Uint64(b))) },
		"u1": func(b []byte) Value { return integer(int64(b[0])) },
		"u2": func(b []byte) Value { return integer(int64(order.Uint16(b))) },
		"u4": func(b []byte) Value { return integer(int64(order.Uint32(b))) },
		"u8": func(b []byte) Value {
			if x := order.Uint64(b); x > math.MaxInt64 {
				return Value{kind: Decimal, str: strconv.FormatUint(x, 10)}
			} else {
				return integer(int64(x))
			}
		},
		"f2": func(b []byte) Value {
			wide := [1]float32{}
			kernel.FromFloat16(wide[:], []uint16{order.Uint16(b)})
			return Value{kind: Float32, float: float64(wide[0])}
		},
		"f4": func(b []byte) Value {
			return Value{kind: Float32, float: float64(math.Float32frombits(order.Uint32(b)))}
		},
		"f8": func(b []byte) Value { return Value{kind: Float64, float: math.Float64frombits(order.Uint64(b))} },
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
func (a *npyArray) read(record int) error {
	if a.columnMajor && record < a.records {
		return nil
	}
	return a.readInto(a.buffer, record)
}

// elements returns an accessor for each element of a record.
func (a *npyArray) elements() []npyElement {
	elements := make([]npyElement, len(a.items))
	for i, item := range a.items {
		elements[i] = npyElement{array: a, offset: item.offset, npyType: item.npyType}
		if a.columnMajor { // All elements have the same size.
			elements[i].offset *= a.records
			elements[i].stride = item.size
		}
	}
	return elements
}

// element locates one column's values in the buffer of its array.
type npyElement struct {
	npyType
	array          *npyArray
	offset, stride int // offset for record 0, and stride between records
}

func (e *npyElement) value(record int) Value {
	at := e.offset + record*e.stride
	return e.decode(e.array.buffer[at : at+e.size])
}
