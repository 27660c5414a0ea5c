package dataloader

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/archive"
	"github.com/weir-ml/weir/dataloader/internal/dialect"
	"github.com/weir-ml/weir/dataloader/internal/xlsx"
)

// payload is the table in a file: the file itself, or the one file of a ZIP archive.
type payload struct {
	name, format string
	stream       io.Reader
	file         Input // for formats with random access
}

// unzip opens the table in a ZIP archive.
func unzip(p payload) (payload, error) {
	member, err := archive.Open(p.file, p.file.Size(), func(name string) int {
		if format, _ := FormatOf(name); format == formatZip || format == formatIDX {
			return 0
		}
		return RankOf(name)
	})
	if err != nil {
		return p, fmt.Errorf("%s: %w", p.name, err)
	}
	inner := payload{name: p.name + "/" + path.Base(member.Name), file: p.file}
	if inner.format, err = FormatOf(member.Name); err != nil {
		return p, err
	}
	if inner.format == formatParquet || inner.format == formatNPZ || inner.format == formatXLSX {
		var content []byte
		content, err = archive.Load(member)
		inner.file = memoryInput{bytes.NewReader(content)}
	} else {
		inner.stream, err = member.Open() // The reader holds no resources, so it need not be closed.
	}
	if err != nil {
		return p, fmt.Errorf("%s: %w", p.name, err)
	}
	return inner, nil
}

type memoryInput struct{ *bytes.Reader }

func (memoryInput) Close() error { return nil }

// openSheet returns a reader for a sheet of an Excel workbook.
func (in *input) openSheet(p payload) (RecordReader, error) {
	sheet, err := xlsx.Open(p.file, p.file.Size(), in.options.Sheet)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", p.name, err)
	}
	if in.sample != nil && sheet.Others != nil {
		in.sample.log.add("%s: only the sheet %q is read, not %q; to read another sheet, set read: {sheet: NAME}", p.name, sheet.Name, sheet.Others)
	}
	return in.openDelimited(p.name, sheet, true)
}

// openDelimited returns a reader for CSV text. If the file is being sampled, it first infers the options.
func (in *input) openDelimited(name string, text io.Reader, isSheet bool) (RecordReader, error) {
	options := in.options
	if s := in.sample; s != nil {
		text = s.sniff(name, text, in.rules, isSheet)
		if in.rules.note != nil { // ReadRecords has no separate sampling pass.
			s.chooseMarks(dialect.Evidence{})
		}
		options = s.options
	}
	if isSheet {
		options.Separator = ","
	}
	r, err := newCSVReader(name, text, in.rules, options)
	if err != nil {
		return nil, err
	}
	r.isSheet = isSheet
	return r, nil
}

// Preprocess applies the line-related options to text. Skipped lines become empty lines, which the reader ignores but
// still counts.
func (o *FileOptions) lines(text io.Reader) io.Reader {
	if o.CarriageReturns {
		text = carriageReturns{text}
	}
	if o.SkipLines == 0 {
		return text
	}
	rest, skipped := bufio.NewReader(text), 0
	for skipped < o.SkipLines {
		_, err := rest.ReadSlice('\n')
		if err == nil {
			skipped++
		} else if !errors.Is(err, bufio.ErrBufferFull) {
			break // The next read repeats the error.
		}
	}
	return io.MultiReader(strings.NewReader(strings.Repeat("\n", skipped)), rest)
}

// carriageReturns is a reader that converts carriage returns to line feeds.
type carriageReturns struct{ io.Reader }

func (r carriageReturns) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	for i, c := range p[:n] {
		if c == '\r' {
			p[i] = '\n'
		}
	}
	return n, err
}

// completeRecord converts the record's numbers to standard notation and appends the constants.
func (c *csvReader) completeRecord(fields []string) []string {
	convert := func(columns []int, mark byte) {
		for _, i := range columns {
			if i < len(fields) && !(c.isSheet && isStoredNumber(fields[i])) {
				fields[i] = dialect.Convert(fields[i], mark)
			}
		}
	}
	convert(c.options.DecimalComma, ',')
	convert(c.options.DecimalPoint, '.')
	for _, constant := range c.constants {
		fields = append(fields, constant.Value)
	}
	return fields
}

// IsStoredNumber reports whether a spreadsheet cell may have been stored as a number, in which case its point is always
// a decimal point.
func isStoredNumber(text string) bool { return isJSONNumber(text) }
