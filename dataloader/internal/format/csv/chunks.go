package csv

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"unicode/utf8"
	"unsafe"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// Several readers can parse one file, each a chunk of whole lines at a time. That gives the records of the file if every
// chunk has as many records as it has lines that are not empty, because no record then spans two lines.

// Chunks divides the text after the header into chunks of lines.
type Chunks struct {
	in       io.Reader
	pending  []byte // read, but in no chunk yet
	isAtEnd  bool
	lastSize int
	recycled sync.Pool // holds *Chunk values
}

// ErrIrregular reports text that must be read by a single reader.
var ErrIrregular = errors.New("the text cannot be divided into chunks of lines")

// Chunks returns the text that c has not read. c must not be used for records afterward.
func (c *Reader) Chunks() (*Chunks, error) {
	s := &c.scanner
	isAtEnd := errors.Is(s.err, io.EOF)
	if s.isSheet || c.options.TotalLines != nil || c.utf8.FirstLine > 0 || (s.err != nil && !isAtEnd) {
		return nil, ErrIrregular
	}
	return &Chunks{in: s.in, pending: []byte(s.text[s.pos:]), isAtEnd: isAtEnd}, nil
}

const (
	// readBytes is small enough that the lines are counted while they are in the CPU's cache.
	readBytes = 128 << 10
	// maxChunkBytes bounds the memory of a chunk.
	maxChunkBytes = 32 << 20
)

// Next returns the next chunk with its number of lines that are not empty, which is limit unless the chunk is the last. After
// that, it returns io.EOF.
func (c *Chunks) Next(limit int) (chunk Chunk, lines int, err error) {
	text, end := append(c.buffer(), c.pending...), 0
	for lines < limit {
		length := bytes.IndexByte(text[end:], '\n') + 1
		if length == 0 && c.isAtEnd {
			length = len(text) - end
			if length == 0 {
				break
			}
		}
		if length >= tabular.MaxRecordBytes || len(text) > maxChunkBytes {
			return nil, 0, ErrIrregular
		}
		if length == 0 {
			if text, err = c.readMore(text); err != nil {
				return nil, 0, err
			}
			continue
		}
		if length > 2 || len(bytes.TrimSuffix(bytes.TrimSuffix(text[end:end+length], []byte("\n")), []byte("\r"))) > 0 {
			lines++
		}
		end += length
	}
	if lines == 0 {
		return nil, 0, io.EOF
	}
	c.pending, c.lastSize = append(c.pending[:0], text[end:]...), end
	return text[:end], lines, nil
}

// Chunk is the text of some lines.
type Chunk []byte

// String returns the text without copying it.
func (c Chunk) String() string { return unsafe.String(unsafe.SliceData(c), len(c)) }

// Recycle lets Next overwrite a chunk, so no part of its String may be used again. It is safe for concurrent use.
func (c *Chunks) Recycle(chunk Chunk) { c.recycled.Put(&chunk) }

func (c *Chunks) buffer() []byte {
	if chunk, ok := c.recycled.Get().(*Chunk); ok {
		return (*chunk)[:0]
	}
	return make([]byte, 0, c.lastSize+c.lastSize/16+2*readBytes)
}

func (c *Chunks) readMore(text []byte) ([]byte, error) {
	text = slices.Grow(text, readBytes)
	n, err := c.in.Read(text[len(text):][:readBytes])
	c.isAtEnd = errors.Is(err, io.EOF)
	if c.isAtEnd {
		err = nil
	}
	return text[:len(text)+n], err
}

// ChunkContext identifies what a fork takes from the text before the chunks. Equal chunks have equal records only if it is equal too.
func (c *Reader) ChunkContext() string {
	return fmt.Sprintf("%q %q %t\n", c.Header, c.scanner.separator, c.scanner.lenient)
}

// Fork returns a reader for chunks of the same file. It must be called before the columns of c are bound.
func (c *Reader) Fork() *Reader {
	l := tabular.Layout{
		Rules: c.Rules, Name: c.Name, Header: slices.Clone(c.Header), Constants: c.Constants, DurationUnits: c.DurationUnits, Markers: c.Markers, Label: -1,
	}
	s := scanner{separator: c.scanner.separator, noQuotes: c.scanner.noQuotes, lenient: c.scanner.lenient}
	return &Reader{Layout: l, scanner: s, options: c.options, filler: c.filler}
}

// Load makes a forked reader read a chunk. Its errors then have the wrong line numbers.
func (c *Reader) Load(chunk string) error {
	if !utf8.ValidString(chunk) {
		return ErrIrregular
	}
	s := &c.scanner
	s.text, s.pos, s.err, s.isValidUTF8 = chunk, 0, io.EOF, true
	s.findQuote(0)
	return nil
}
