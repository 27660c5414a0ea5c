// Package xlsx presents a worksheet of an Excel workbook as comma-separated text, so that the CSV reader's rules for
// headers and missing values apply to it. Cells give their stored value, not the rounded one that Excel displays.
// Start with Open.
package xlsx

import (
	"archive/zip"
	"bytes"
	"encoding/csv"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/xuri/excelize/v2"

	"github.com/weir-ml/weir/dataloader/internal/archive"
)

// Limits of a workbook, which is unpacked into memory.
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

	// The library's row iterator reports neither the type nor the style of a cell, so the sheet is read twice: once for
	// the stored values, and once with the number formats replaced by markers.
	values, markedRows     *excelize.Rows
	date1904               bool
	firstColumn, endColumn int // range of columns
	row, cells             int
	textBytes              int64
	text                   bytes.Buffer
	err                    error
}

// Open opens the named sheet, or the first visible one that has content.
func Open(in io.ReaderAt, size int64, name string) (s *Sheet, err error) {
	defer recoverCorruption(&err)
	if err := verify(in, size); err != nil {
		return nil, err
	}
	// With equal limits, the library writes no temporary files, so there is nothing to close.
	book, err := excelize.OpenReader(io.NewSectionReader(in, 0, size), excelize.Options{UnzipSizeLimit: MaxBytes, UnzipXMLSizeLimit: MaxBytes})
	if err != nil {
		return nil, fmt.Errorf("the workbook is damaged: %w", err)
	}
	s = new(Sheet)
	if err := s.selectSheet(book, name); err != nil {
		return nil, err
	}
	properties, err := book.GetWorkbookProps()
	if err != nil {
		return nil, err
	}
	s.date1904 = properties.Date1904 != nil && *properties.Date1904
	markFormats(book)
	if s.values, err = book.Rows(s.Name); err != nil {
		return nil, err
	}
	s.markedRows, err = book.Rows(s.Name)
	return s, err
}

func recoverCorruption(err *error) {
	if reason := recover(); reason != nil {
		*err = fmt.Errorf("the workbook is damaged: %v", reason)
	}
}

// verify checks sizes, checksums and the XML of the sheets. The library would silently truncate a corrupt sheet.
func verify(in io.ReaderAt, size int64) error {
	tooLarge := fmt.Errorf("the workbook unpacks to more than the limit of %d MiB; save the sheet as CSV", MaxBytes>>20)
	if size > MaxBytes {
		return tooLarge
	}
	head := make([]byte, 4)
	if _, err := in.ReadAt(head, 0); err == nil && string(head) == "\xd0\xcf\x11\xe0" {
		return errors.New("the workbook is encrypted or in the old .xls format; save it as .xlsx without a password")
	}
	r, err := archive.Read(in, size)
	if err != nil {
		return err
	}
	total := uint64(0)
	for _, f := range r.File {
		if total += min(f.UncompressedSize64, MaxBytes+1); total > MaxBytes {
			return tooLarge
		}
	}
	var largest sizeMaxima
	for _, f := range r.File {
		if err := largest.verifyPart(f); err != nil {
			return fmt.Errorf("the workbook is damaged: %s: %w", f.Name, err)
		}
	}
	if largest.sharedString*largest.row > MaxBytes {
		return fmt.Errorf("a row of the workbook could expand to more than the limit of %d MiB; save the sheet as CSV", MaxBytes>>20)
	}
	return nil
}

// sizeMaxima holds the maxima that bound the memory for one row. The library copies a shared string for every cell that
// uses it.
type sizeMaxima struct {
	sharedString int64 // bytes
	row          int64 // cells
}

// scan reads XML to its end, and returns io.EOF if it is well-formed.
func (e *sizeMaxima) scan(content io.Reader) error {
	decoder := xml.NewDecoder(content)
	decoder.CharsetReader = func(_ string, text io.Reader) (io.Reader, error) { return text, nil }
	var stringStart, cells int64
	for {
		token, err := decoder.Token()
		if err != nil {
			return err
		}
		switch element := token.(type) {
		case xml.StartElement:
			switch element.Name.Local {
			case "si":
				stringStart = decoder.InputOffset()
			case "row":
				cells = 0
			case "c":
				cells++
				e.row = max(e.row, cells)
			}
		case xml.EndElement:
			if element.Name.Local == "si" {
				e.sharedString = max(e.sharedString, decoder.InputOffset()-stringStart)
			}
		}
	}
}

func (e *sizeMaxima) verifyPart(f *zip.File) error {
	content, err := f.Open()
	if err != nil {
		return err
	}
	defer content.Close() // read only
	isSheet := strings.HasPrefix(f.Name, "xl/worksheets/") && strings.HasSuffix(f.Name, ".xml")
	if err := e.scan(content); isSheet && !errors.Is(err, io.EOF) { // Other parts need not be XML.
		return err
	}
	_, err = io.Copy(io.Discard, content)
	return err
}

// selectSheet selects the named sheet, or the first visible one with content, and lists the others.
func (s *Sheet) selectSheet(book *excelize.File, name string) error {
	names := book.GetSheetList()
	if name != "" {
		if !slices.Contains(names, name) {
			return fmt.Errorf("there is no sheet %q; the workbook has %q", name, names)
		}
		names = []string{name}
	}
	for _, candidate := range names {
		if visible, _ := book.GetSheetVisible(candidate); !visible && name == "" { // The name is valid.
			continue
		}
		first, end, err := s.columnRange(book, candidate)
		switch {
		case err != nil:
			return fmt.Errorf("sheet %q: %w", candidate, err)
		case end > 0 && s.Name == "":
			s.Name, s.firstColumn, s.endColumn = candidate, first, end
		case end > 0:
			s.Others = append(s.Others, candidate)
		}
	}
	if s.Name == "" {
		return errors.New("the workbook has no sheet with content")
	}
	s.cells, s.textBytes = 0, 0
	return nil
}

// columnRange returns the range of columns that the first non-empty rows use.
func (s *Sheet) columnRange(book *excelize.File, name string) (first, end int, err error) {
	rows, err := book.Rows(name)
	if err != nil && strings.Contains(err.Error(), "not a worksheet") { // such as a chart
		return 0, 0, nil
	}
	if err != nil {
		return 0, 0, err
	}
	first = math.MaxInt
	for seen := 0; seen < sampledRows && rows.Next(); {
		cells, err := rows.Columns(excelize.Options{RawCellValue: true})
		if err == nil {
			err = s.count(cells)
		}
		if err != nil {
			return 0, 0, err
		}
		if i := slices.IndexFunc(cells, isFilled); i >= 0 {
			first, end, seen = min(first, i), max(end, len(cells)), seen+1
		}
	}
	return first, end, rows.Error()
}

func isFilled(cell string) bool { return cell != "" }

// count adds a row to the sheet's size.
func (s *Sheet) count(cells []string) error {
	for _, cell := range cells {
		if s.textBytes += int64(len(cell)); s.textBytes > MaxText {
			return fmt.Errorf("the sheet exceeds the limit of %d GiB of text; save it as CSV", MaxText>>30)
		}
	}
	if s.cells += max(len(cells), 1); s.cells > MaxCells {
		return fmt.Errorf("the sheet exceeds the limit of %d cells; save it as CSV", MaxCells)
	}
	return nil
}

// Read implements io.Reader. An empty row is an empty line, so line numbers are row numbers up to the first cell that
// contains a line break.
func (s *Sheet) Read(p []byte) (int, error) {
	for s.text.Len() == 0 {
		if s.err != nil {
			return 0, s.err
		}
		s.err = s.next()
	}
	return s.text.Read(p)
}

func (s *Sheet) next() (err error) {
	defer recoverCorruption(&err)
	if !s.values.Next() || !s.markedRows.Next() {
		if err := s.values.Error(); err != nil {
			return err
		}
		return io.EOF
	}
	s.row++
	values, err := s.values.Columns(excelize.Options{RawCellValue: true})
	if err != nil {
		return err
	}
	marked, err := s.markedRows.Columns(excelize.Options{})
	if err != nil {
		return err
	}
	switch at := slices.IndexFunc(values, isFilled); {
	case at < 0:
		s.text.WriteByte('\n')
		return s.count(values)
	case at < s.firstColumn:
		return fmt.Errorf("row %d has a value to the left of the table's first column; delete that value", s.row)
	}
	record := make([]string, max(s.endColumn, len(values)))
	for i, value := range values {
		if record[i] = value; i < len(marked) && marked[i] != value {
			record[i] = s.formatCell(value, marked[i])
		}
	}
	w := csv.NewWriter(&s.text)
	return errors.Join(w.WriteAll([][]string{record[s.firstColumn:]}), s.count(record))
}

// Markers that the replaced number formats display.
const (
	dateMarker     = "date"
	dateTimeMarker = "datetime"
	clockMarker    = "clock"
)

// formatCell returns the text of a cell that is not a string.
func (s *Sheet) formatCell(value, marked string) string {
	x, err := strconv.ParseFloat(value, 64)
	if err != nil {
		return value // a date in ISO 8601
	}
	const day = 24 * time.Hour
	const lastDay = 2_958_465 // 9999-12-31
	switch {
	case marked == "TRUE" || marked == "FALSE":
		return strings.ToLower(marked)
	case x < 0 || x >= lastDay+1:
	case marked == clockMarker && x < 1:
		return time.Time{}.Add(time.Duration(x * float64(day)).Round(time.Millisecond)).Format("15:04:05.999")
	case marked == dateMarker || marked == dateTimeMarker:
		days, fraction := math.Modf(x)
		epoch := time.Date(1899, 12, 30, 0, 0, 0, 0, time.UTC)
		if s.date1904 {
			epoch = time.Date(1904, 1, 1, 0, 0, 0, 0, time.UTC)
		} else if days < 60 { // Excel counts 29 February 1900, which did not exist.
			days++
		}
		t := epoch.AddDate(0, 0, int(days)).Add(time.Duration(fraction * float64(day)).Round(time.Millisecond))
		if marked == dateMarker && fraction == 0 {
			return t.Format(time.DateOnly)
		}
		return t.Format("2006-01-02 15:04:05.999")
	}
	if size := math.Abs(x); size != 0 && size < 1e-6 || size >= 1e21 {
		return strconv.FormatFloat(x, 'e', -1, 64)
	}
	return strconv.FormatFloat(x, 'f', -1, 64)
}

// markFormats replaces every number format in memory: date and time formats with a marker, and all others with none.
func markFormats(book *excelize.File) {
	if book.Styles == nil || book.Styles.CellXfs == nil {
		return
	}
	codes := make(map[int]string)
	if book.Styles.NumFmts != nil {
		for _, format := range book.Styles.NumFmts.NumFmt {
			codes[format.NumFmtID] = format.FormatCode
		}
		book.Styles.NumFmts.NumFmt = nil
	}
	styles := book.Styles.CellXfs.Xf
	markers := make([]string, len(styles))
	for i, style := range styles {
		if style.NumFmtID != nil {
			markers[i] = markerOf(*style.NumFmtID, codes)
		}
	}
	undefined := math.MaxInt32 // The library passes the value through.
	ids := map[string]*int{"": &undefined}
	for _, marker := range []string{dateMarker, dateTimeMarker, clockMarker} {
		code := `"` + marker + `"`
		if style, err := book.NewStyle(&excelize.Style{CustomNumFmt: &code}); err == nil {
			ids[marker] = book.Styles.CellXfs.Xf[style].NumFmtID
		} else {
			panic(err) // Open reports it as a damaged workbook.
		}
	}
	for i, marker := range markers {
		book.Styles.CellXfs.Xf[i].NumFmtID = ids[marker]
	}
}

// literalPattern matches the parts of a format code that do not refer to the value: strings, escapes, colors and
// locales.
var (
	literalPattern = regexp.MustCompile(`"[^"]*"|[\\_*].|\[[^\]]*\]|general`)
	elapsed        = regexp.MustCompile(`\[(h+|m+|s+)\]`)
)

// markerOf classifies a number format. The built-in ones are in ECMA-376, part 1, section 18.8.30.
func markerOf(id int, codes map[int]string) string {
	code, isCustom := codes[id]
	switch {
	case isCustom:
	case id == 22:
		return dateTimeMarker
	case id >= 18 && id <= 21, id == 32, id == 33, id == 45, id == 47:
		return clockMarker
	case id >= 14 && id <= 17, id >= 27 && id <= 36, id >= 50 && id <= 58:
		return dateMarker
	}
	if code = strings.ToLower(code); elapsed.MatchString(code) { // A duration stays a number of days.
		return ""
	}
	code, _, _ = strings.Cut(literalPattern.ReplaceAllString(code, ""), ";")
	switch hasDate, hasClock := strings.ContainsAny(code, "yd"), strings.ContainsAny(code, "hs"); {
	case hasDate && hasClock:
		return dateTimeMarker
	case hasClock:
		return clockMarker
	case hasDate || strings.Contains(code, "m"):
		return dateMarker
	}
	return ""
}
