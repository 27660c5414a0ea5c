// Package xlsx presents a worksheet of an Excel workbook as comma-separated text, so that the CSV reader's rules for
// headers and missing values apply to it. Cells give their stored value, not the rounded one that Excel displays.
// Start with Open.
package xlsx

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/edition"
)

// Limits of a workbook.
const (
	MaxBytes = 256 << 20
	// MaxCells counts empty cells too, because they cost time but no space in the file.
	MaxCells = 50_000_000
	// MaxText bounds the text of all cells. Cells share strings, so it can be far more than the workbook's size.
	MaxText = 8 * MaxBytes
)

// sampledRows is the number of rows that determine the first and the last column.
const sampledRows = 100

// Sheet is an io.Reader that yields one CSV record per row.
type Sheet struct {
	// Name is the sheet's name. Others are the other visible sheets that have content.
	Name   string
	Others []string
	// Alike are those of Others that have the same header, and so probably more records of the table.
	Alike []string
	// Hidden are the sheets that Excel does not show. Like Others, it is nil if the sheet was selected by name.
	Hidden []string

	rows                   *rowReader
	firstColumn, endColumn int // range of columns
	cells                  int
	textBytes              int64
	text                   bytes.Buffer
	err                    error
}

// Open opens the named sheet, or the first visible one that has content. The Sheet reads from in as it is consumed.
func Open(in io.ReaderAt, size int64, name string, e edition.Edition) (*Sheet, error) {
	book, err := openWorkbook(in, size)
	if err != nil {
		return nil, err
	}
	book.edition = e
	candidates, err := book.candidates(name)
	if err != nil {
		return nil, err
	}
	s := new(Sheet)
	for _, sheet := range book.Sheets {
		if name == "" && !sheet.isVisible() {
			s.Hidden = append(s.Hidden, sheet.Name)
		}
	}
	var header []string
	for _, candidate := range candidates {
		found, err := s.sample(book, candidate)
		if err == nil && found.end > 0 && s.rows == nil {
			s.Name, s.firstColumn, s.endColumn = candidate.Name, found.first, found.end
			header = found.header
			s.rows, err = book.rows(candidate)
		} else if found.end > 0 {
			s.Others = append(s.Others, candidate.Name)
			if slices.Equal(found.header, header) {
				s.Alike = append(s.Alike, candidate.Name)
			}
		}
		if err != nil {
			return nil, fmt.Errorf("sheet %q: %w", candidate.Name, err)
		}
	}
	if s.rows == nil {
		return nil, errors.New("the workbook has no sheet with content")
	}
	s.cells, s.textBytes = 0, 0
	return s, nil
}

// outline describes the first non-empty rows of a sheet.
type outline struct {
	first, end int // the range of columns that they use
	// header has the sorted values of the first row with the most values. A title above it has fewer.
	header []string
}

func (s *Sheet) sample(book *workbook, sheet sheetEntry) (outline, error) {
	rows, err := book.rows(sheet)
	if err != nil {
		return outline{}, err
	}
	o := outline{first: math.MaxInt}
	for seen := 0; seen < sampledRows && !rows.done; {
		cells, err := rows.next()
		if err == nil {
			err = s.count(cells)
		}
		if err != nil {
			return outline{}, err
		}
		if i := slices.IndexFunc(cells, isFilled); i >= 0 {
			o.first, o.end, seen = min(o.first, i), max(o.end, len(cells)), seen+1
		}
		values := slices.DeleteFunc(slices.Clone(cells), func(cell string) bool { return !isFilled(cell) })
		if len(values) > len(o.header) {
			slices.Sort(values)
			o.header = values
		}
	}
	return o, nil
}

func isFilled(cell string) bool { return cell != "" }

// count adds a row to the sheet's size.
func (s *Sheet) count(cells []string) error {
	for _, cell := range cells {
		s.textBytes += int64(len(cell))
		if s.textBytes > MaxText {
			return fmt.Errorf("the sheet exceeds the limit of %d GiB of text; save it as CSV", MaxText>>30)
		}
	}
	s.cells += max(len(cells), 1)
	if s.cells > MaxCells {
		return fmt.Errorf("the sheet exceeds the limit of %d cells; save it as CSV", MaxCells)
	}
	return nil
}

// Read implements io.Reader. An empty row is an empty line, so that a reader can count the rows.
func (s *Sheet) Read(p []byte) (int, error) {
	for s.text.Len() == 0 {
		if s.err != nil {
			return 0, s.err
		}
		s.err = s.next()
	}
	return s.text.Read(p)
}

func (s *Sheet) next() error {
	if s.rows.done {
		return io.EOF
	}
	cells, err := s.rows.next()
	if err != nil {
		return err
	}
	switch at := slices.IndexFunc(cells, isFilled); {
	case at < 0:
		s.text.WriteByte('\n')
		return s.count(cells)
	case at < s.firstColumn:
		return fmt.Errorf("row %d has a value to the left of the table's first column; delete that value", s.rows.number)
	}
	record := make([]string, max(s.endColumn, len(cells)))
	copy(record, cells)
	w := csv.NewWriter(&s.text)
	return errors.Join(w.WriteAll([][]string{record[s.firstColumn:]}), s.count(record))
}
