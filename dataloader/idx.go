package dataloader

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
)

const (
	idxUnsignedByte  = 8
	maxIDXDimensions = 4
	idxLabel         = "label"
)

// idxName matches the name of an IDX file and captures its number of dimensions.
var idxName = regexp.MustCompile(`idx([1-4])-ubyte(\.gz)?$`)

// isLabelFile reports whether path names an IDX label file rather than an image file.
func isLabelFile(path string) bool {
	match := idxName.FindStringSubmatch(baseName(path))
	return match != nil && match[1] == "1"
}

// labelPath returns the path of the label file that belongs to an IDX image file.
func labelPath(path string) (string, error) {
	name := baseName(path)
	at := strings.LastIndex(name, "images")
	if at < 0 {
		return "", fmt.Errorf("data: no label file found for %s; name the files …images-idx3-ubyte and …labels-idx1-ubyte", path)
	}
	labels := name[:at] + "labels" + name[at+len("images"):]
	dimensions := idxName.FindStringSubmatchIndex(labels)[2]
	labels = labels[:dimensions] + "1" + labels[dimensions+1:]
	dir := strings.LastIndex(path, name)
	return path[:dir] + labels + path[dir+len(name):], nil
}

// joinLabels attaches a label file to every IDX image file: the one in files if the run recorded both, or else the one
// in the same directory. Files of other formats are unchanged.
func joinLabels(files []File) ([]File, error) {
	labels := make(map[string]File)
	var joined []File
	for _, f := range files {
		if isLabelFile(f.Path) {
			labels[f.Path] = f
		} else {
			joined = append(joined, f)
		}
	}
	for i, f := range joined {
		if f.Labels != nil || !idxName.MatchString(baseName(f.Path)) { // Prepare may have joined them already.
			continue
		}
		path, err := labelPath(f.Path)
		if err != nil {
			return nil, err
		}
		known, listed := labels[path]
		if !listed {
			known = File{Path: path}
		}
		joined[i].Labels = &known
		delete(labels, path)
	}
	for _, f := range files {
		if _, alone := labels[f.Path]; alone {
			return nil, fmt.Errorf("data: %s contains only labels; specify the image file too", f.Path)
		}
	}
	return joined, nil
}

// Array streams the records of one IDX file.
type idxArray struct {
	arrayFile
	size int // bytes per record
}

// NewArray reads and validates the header of an IDX file. name is used in messages.
func newIDXArray(name string, content io.Reader) (*idxArray, error) {
	a := &idxArray{arrayFile: arrayFile{name: name, content: bufio.NewReader(content)}, size: 1}
	var head [4]byte
	if _, err := io.ReadFull(a.content, head[:]); err != nil {
		return nil, a.readError(err, "the header")
	}
	if head[0] != 0 || head[1] != 0 || head[3] == 0 || head[3] > maxIDXDimensions {
		return nil, fmt.Errorf("%s is not an IDX file: it starts with % x", name, head)
	}
	if head[2] != idxUnsignedByte {
		return nil, fmt.Errorf("%s has elements of type %#02x; only unsigned bytes (0x08) are supported", name, head[2])
	}
	for i := range int(head[3]) {
		var dimension [4]byte
		if _, err := io.ReadFull(a.content, dimension[:]); err != nil {
			return nil, a.readError(err, "the header")
		}
		n := int64(binary.BigEndian.Uint32(dimension[:]))
		if i == 0 {
			a.records = int(n)
			continue
		}
		if n == 0 || n*int64(a.size) >= maxColumns { // One column is reserved for the label.
			return nil, fmt.Errorf("%s: invalid record size %d × %d: a record must have between 1 and %d values", name, a.size, n, maxColumns-1)
		}
		a.size *= int(n)
	}
	return a, nil
}

// source reads images together with their labels. Messages number records from 0, as other tools do.
type idxSource struct {
	images, labels *idxArray
	record         int    // index of the next record
	values         []byte // the current record, one byte per column
}

// NewReader returns a reader that pairs each image with its label.
func newIDXReader(images, labels *idxArray) (*rowReader, error) {
	if labels.size != 1 {
		return nil, fmt.Errorf("%s has %d values per record; a label file must have 1", labels.name, labels.size)
	}
	if images.records != labels.records {
		return nil, fmt.Errorf("%s has %d records, but %s has %d; check that the files belong together", images.name, images.records, labels.name, labels.records)
	}
	columns := make([]string, images.size, images.size+1)
	for i := range columns {
		columns[i] = "pixel" + strconv.Itoa(i)
	}
	return newFixedReader(images.name, append(columns, idxLabel), &idxSource{images: images, labels: labels, values: make([]byte, images.size+1)})
}

func (s *idxSource) Position() string { return fmt.Sprintf("%s, record %d", s.images.name, s.record-1) }

func (s *idxSource) Next() error {
	pixels, label := s.values[:s.images.size], s.values[s.images.size:]
	end := s.images.readInto(pixels, s.record)
	if end != nil && !errors.Is(end, io.EOF) {
		return end
	}
	if err := s.labels.readInto(label, s.record); err != nil {
		return err
	}
	s.record++
	return nil
}

func (s *idxSource) Value(column int) Value {
	return Value{kind: Integer, Int: int64(s.values[column])}
}

func (s *idxSource) Numbers(dst []float32, columns []int) (wrong int, err error) {
	for i, column := range columns {
		dst[i] = float32(s.values[column])
	}
	return 0, nil
}
