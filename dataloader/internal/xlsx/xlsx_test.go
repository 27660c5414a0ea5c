package xlsx

import (
	"archive/zip"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/xuri/excelize/v2"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/edit"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(file []byte, name string) (*Sheet, error) {
	return Open(bytes.NewReader(file), int64(len(file)), name, edition.Newest)
}

// read returns the text of a sheet, followed by the error if there is one.
func read(file []byte, name string) string {
	sheet, err := open(file, name)
	if err != nil {
		return err.Error()
	}
	text, err := io.ReadAll(sheet)
	if err != nil {
		return string(text) + err.Error()
	}
	return string(text)
}

func save(t *testing.T, book *excelize.File) []byte {
	t.Helper()
	file, err := book.WriteToBuffer()
	must(t, err)
	return file.Bytes()
}

// fillRandomCell sets a cell to a random kind of value. It returns the expected text, or "" if that is the stored value
// as excelize reads it.
func fillRandomCell(t *testing.T, r *rand.Rand, book *excelize.File, name string) (want string) {
	const sheet = "Sheet1"
	words := []string{"plain", " padded ", "a,b", `"quoted"`, "two\nlines", "<&>", "größe 日本", "007", "1.50", "TRUE", "_x0041_", "bell\a"}
	word := func() string { return words[r.IntN(len(words))] }
	setFormat := func(style excelize.Style) {
		id, err := book.NewStyle(&style)
		must(t, err)
		must(t, book.SetCellStyle(sheet, name, name, id))
	}
	moment := time.Date(1905, 1, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(r.Int64N(200*365*86400)) * time.Second)
	switch r.IntN(10) {
	case 0:
		must(t, book.SetCellStr(sheet, name, word()))
		setFormat(excelize.Style{NumFmt: 14 * r.IntN(2)}) // A date format does not apply to a string.
	case 1:
		must(t, book.SetCellRichText(sheet, name, []excelize.RichTextRun{{Text: word(), Font: &excelize.Font{Bold: true}}, {Text: word()}}))
	case 2:
		value, err := strconv.ParseFloat(fmt.Sprintf("%.15g", r.NormFloat64()*1e4), 64) // Excel keeps 15 digits.
		must(t, err)
		must(t, book.SetCellFloat(sheet, name, value, -1, 64))
		setFormat([]excelize.Style{{NumFmt: 2}, {NumFmt: 46}, {CustomNumFmt: new(`[Red]0.0 "days"`)}, {CustomNumFmt: new("[h]:mm")}}[r.IntN(4)])
		return strconv.FormatFloat(value, 'f', -1, 64)
	case 3:
		value := r.IntN(2) == 0
		must(t, book.SetCellBool(sheet, name, value))
		return strconv.FormatBool(value)
	case 4:
		must(t, book.SetCellValue(sheet, name, moment))
		setFormat([]excelize.Style{{NumFmt: 22}, {CustomNumFmt: new("dd.mm.yyyy hh:mm")}, {NumFmt: 20}}[r.IntN(3)])
		return moment.Format(time.DateTime)
	case 5:
		must(t, book.SetCellValue(sheet, name, moment.Truncate(24*time.Hour)))
		setFormat([]excelize.Style{{NumFmt: 14}, {CustomNumFmt: new("[$-409]mmmm")}}[r.IntN(2)])
		return moment.Format(time.DateOnly)
	case 6:
		must(t, book.SetCellFloat(sheet, name, float64(moment.Sub(moment.Truncate(24*time.Hour)))/float64(24*time.Hour), -1, 64))
		setFormat([]excelize.Style{{NumFmt: 21}, {CustomNumFmt: new("h:mm AM/PM")}}[r.IntN(2)])
		return moment.Format(time.TimeOnly)
	case 7:
		must(t, book.SetCellInt(sheet, name, r.Int64N(1000)))
		must(t, book.SetCellFormula(sheet, name, "1+1"))
	case 8:
		must(t, book.SetCellDefault(sheet, name, "#DIV/0!"))
	case 9:
		setFormat(excelize.Style{NumFmt: 14}) // an empty cell
	}
	return ""
}

func TestRandomWorkbooksReadAsInExcelize(t *testing.T) {
	const numColumns = 30 // Names have up to two letters.
	for seed := range uint64(20) {
		r, book := rand.New(rand.NewPCG(seed, 0)), excelize.NewFile()
		must(t, book.SetWorkbookProps(&excelize.WorkbookPropsOptions{Date1904: new(seed%2 == 1)}))
		must(t, book.SetSheetRow("Sheet1", "A1", new(slices.Repeat([]string{"header"}, numColumns))))
		converted := make(map[[2]int]string)
		for _, i := range r.Perm(60 * numColumns)[:150] {
			row, column := i/numColumns+1, i%numColumns
			name, err := excelize.CoordinatesToCellName(column+1, row+1)
			must(t, err)
			converted[[2]int{row, column}] = fillRandomCell(t, r, book, name)
		}
		must(t, book.MergeCell("Sheet1", "B1", "C1"))
		file := save(t, book)

		book, err := excelize.OpenReader(bytes.NewReader(file))
		must(t, err)
		rows, err := book.GetRows("Sheet1", excelize.Options{RawCellValue: true})
		must(t, err)
		var want strings.Builder
		for i, row := range rows {
			for j := range row {
				if text := converted[[2]int{i, j}]; text != "" {
					row[j] = text
				}
			}
			if len(row) > 0 {
				row = append(row, make([]string, numColumns-len(row))...)
			}
			must(t, csv.NewWriter(&want).WriteAll([][]string{row}))
		}
		// GetRows omits the empty rows at the end.
		if got := read(file, ""); strings.TrimRight(got, "\n")+"\n" != want.String() {
			t.Fatalf("seed %d: got\n%s\nwant\n%s", seed, got, &want)
		}
	}
}

func TestClockOfADateIsANumberBeforeEdition4(t *testing.T) {
	book := excelize.NewFile()
	style, err := book.NewStyle(&excelize.Style{NumFmt: 20})
	must(t, errors.Join(err, book.SetCellValue("Sheet1", "A1", 45292.25), book.SetCellStyle("Sheet1", "A1", "A1", style)))
	file := save(t, book)
	for e, want := range map[edition.Edition]string{3: "45292.25\n", 4: "2024-01-01 06:00:00\n"} {
		sheet, err := Open(bytes.NewReader(file), int64(len(file)), "", e)
		must(t, err)
		if got, err := io.ReadAll(sheet); err != nil || string(got) != want {
			t.Errorf("edition %d: got %q, want %q; error %v", e, got, want, err)
		}
	}
}

func TestSheetSelection(t *testing.T) {
	book := excelize.NewFile() // Sheet1 stays empty.
	for _, name := range []string{"Hidden", "First", "Second"} {
		_, err := book.NewSheet(name)
		must(t, err)
		must(t, book.SetCellStr(name, "A1", name))
	}
	must(t, book.SetSheetVisible("Hidden", false))
	must(t, book.AddChartSheet("Chart", &excelize.Chart{Type: excelize.Col, Series: []excelize.ChartSeries{{Values: "First!$A$1:$A$1"}}}))
	file := save(t, book)
	if sheet, err := open(file, ""); err != nil || sheet.Name != "First" || !slices.Equal(sheet.Others, []string{"Second"}) ||
		!slices.Equal(sheet.Hidden, []string{"Hidden"}) {
		t.Errorf("got %+v, %v", sheet, err)
	}
	for name, want := range map[string]string{
		"":       "First\n",
		"Hidden": "Hidden\n",
		"Chart":  "the workbook has no sheet with content",
		"first":  `there is no sheet "first"; the workbook has ["Sheet1" "Hidden" "First" "Second" "Chart"]`,
	} {
		if got := read(file, name); got != want {
			t.Errorf("sheet %q: got %q, want %q", name, got, want)
		}
	}
}

type parts = map[string]string

const (
	namespace  = `"http://schemas.openxmlformats.org/spreadsheetml/2006/main"`
	linkTypes  = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
	linksStart = `<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships">`
	sheetPath  = "xl/worksheets/sheet1.xml"
)

func sheetList(name string) string {
	return `<workbook xmlns=` + namespace + ` xmlns:r="` + linkTypes + `"><sheets><sheet name="` + name + `" r:id="a"/></sheets></workbook>`
}

// handWritten returns a workbook with the given rows, in which other parts can be replaced. Style 1 is a date, and
// style 2 a time of day.
func handWritten(t testing.TB, rows string, replaced parts) []byte {
	all := parts{
		"_rels/.rels":                linksStart + `<Relationship Id="a" Type="` + linkTypes + `/officeDocument" Target="xl/workbook.xml"/></Relationships>`,
		"xl/_rels/workbook.xml.rels": linksStart + `<Relationship Id="a" Target="worksheets/sheet1.xml"/></Relationships>`,
		"xl/workbook.xml":            sheetList("S"),
		"xl/styles.xml":              `<styleSheet xmlns=` + namespace + `><cellXfs><xf/><xf numFmtId="14"/><xf numFmtId="21"/></cellXfs></styleSheet>`,
		sharedStringsPath:            `<sst xmlns=` + namespace + `><si><t>東京</t><rPh><t>Tokyo</t></rPh></si><si><t>a_x000D_b_x005F_x000D_</t></si></sst>`,
		sheetPath:                    `<worksheet xmlns=` + namespace + `><sheetData>` + rows + `</sheetData></worksheet>`,
	}
	maps.Copy(all, replaced)
	var file bytes.Buffer
	w := zip.NewWriter(&file)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		part, err := w.Create(name)
		must(t, err)
		_, err = io.WriteString(part, all[name])
		must(t, err)
	}
	must(t, w.Close())
	return file.Bytes()
}

// rowOf returns a row of cells with the same attributes.
func rowOf(attributes string, values ...string) string {
	row := "<row>"
	for _, value := range values {
		row += fmt.Sprintf("<c %s><v>%s</v></c>", attributes, value)
	}
	return row + "</row>"
}

// handWrittenCases are what excelize does not write.
var handWrittenCases = []struct {
	name, rows string
	replaced   parts
	want       string
}{
	{"shared strings", rowOf(`t="s"`, "0", "2", "-1", " 1 "), nil, "東京,,,\"a\rb_x000D_\"\n"},
	{"inline strings", `<row><c t="inlineStr"><is><r><t>1.</t></r><r><t>50</t></r></is></c><c t="inlineStr"><v>2.0</v></c></row>`, nil, "1.50,2.0\n"},
	{
		"numbers", rowOf("", "44.799999999999997", "1.0", "1E-7", "0.0000001", "1E+20", "1e20", "1e21", "1_0"), nil,
		"44.8,1,1e-07,0.0000001,1E+20,100000000000000000000,1e+21,1_0\n",
	},
	{"dates", rowOf(`s="1"`, "59", "61", "61.5", "-1", "2958465", "2958466"), nil, "1900-02-28,1900-03-01,1900-03-01 12:00:00,-1,9999-12-31,2958466\n"},
	{"times", rowOf(`s="2"`, "0", "0.50000579", "1", "-0.5"), nil, "00:00:00,12:00:00.5,1900-01-01 00:00:00,-0.5\n"},
	{
		"other types", rowOf(`t="d" s="1"`, "2024-02-29T12:00:00Z") + rowOf(`t="e"`, "#N/A") + rowOf(`t="str" s="1"`, "1.0"), nil,
		"2024-02-29T12:00:00Z\n#N/A\n1.0\n",
	},
	{"formula without a result", `<row><c><v>1</v></c><c><f>A1</f></c><c s="1"/></row>`, nil, "1,\n"},
	{"omitted positions", `<row r="2"><c r="$b$2"><v>1</v></c><c><v>2</v></c></row><row><c/><c/><c><v>3</v></c></row>`, nil, "\n1,2\n,3\n"},
	{"out of order", `<row r="1"><c r="B1"><v>1</v></c><c r="A1"><v>2</v></c></row><row r="1"><c r="A1"><v>3</v></c></row>`, nil, "1,2,3\n"},
	{"prefixes", "", parts{
		sheetPath: `<x:worksheet xmlns:x=` + namespace + `><x:sheetData><x:row><x:c><x:v>1</x:v></x:c></x:row></x:sheetData></x:worksheet>`,
	}, "1\n"},
	{"absolute path", rowOf("", "1"), parts{
		"xl/_rels/workbook.xml.rels": linksStart + `<Relationship Id="a" Target="/xl\worksheets\sheet1.xml"/></Relationships>`,
	}, "1\n"},
	{"legacy encoding and file name", rowOf(`t="s"`, "0"), parts{
		"xl/sharedstrings.xml": `<?xml version="1.0" encoding="ISO-8859-1"?><sst xmlns=` + namespace + "><si><t>\xe9</t></si></sst>",
	}, "é\n"},
	{
		"value left of the table", strings.Repeat(rowOf(`r="B1"`, "1"), sampledRows) + rowOf("", "1"), nil,
		strings.Repeat("1\n", sampledRows) + "row 101 has a value to the left of the table's first column; delete that value",
	},
	{"invalid sheet name", rowOf("", "1"), parts{"xl/workbook.xml": sheetList("a/b")}, "the workbook has no sheet with content"},
	{"missing sheet", "", parts{"xl/_rels/workbook.xml.rels": ""}, `sheet "S": sheet S does not exist`},
	{"invalid cell name", rowOf(`r="7"`, "1"), nil, `sheet "S": cannot convert cell "7" to coordinates: invalid cell name "7"`},
	{"row beyond the grid", rowOf(`r="A1048577"`, "1"), nil, `sheet "S": row number exceeds maximum limit`},
	{"column beyond the grid", rowOf(`r="XFE1"`, "1"), nil, `sheet "S": the column number must be greater than or equal to 1 and less than or equal to 16384`},
	{"truncated styles", "", parts{"xl/styles.xml": "<styleSheet"}, "the workbook is damaged: XML syntax error on line 1: unexpected EOF"},
	{"truncated strings", rowOf("", "1"), parts{sharedStringsPath: "<sst"}, `sheet "S": XML syntax error on line 1: unexpected EOF`},
}

func TestHandWrittenWorkbooks(t *testing.T) {
	for _, c := range handWrittenCases {
		if got := read(handWritten(t, c.rows, c.replaced), ""); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func FuzzWorkbook(f *testing.F) {
	for _, c := range handWrittenCases {
		f.Add(c.rows, "", "")
		for name, content := range c.replaced {
			f.Add(c.rows, name, content)
		}
	}
	f.Fuzz(func(t *testing.T, rows, name, content string) {
		if strings.HasSuffix(name, "/") || len(name) > 100 {
			t.Skip("the input names a ZIP directory, which cannot have content, or is longer than any part of a workbook")
		}
		if sheet, err := open(handWritten(t, rows, parts{name: content}), ""); err == nil {
			_, _ = io.CopyN(io.Discard, sheet, 1<<20) // Any error is acceptable; a panic is not.
		}
	})
}

func TestOpenSheetHoldsLessMemoryThanItsXML(t *testing.T) {
	const partBytes = 2 << 20
	repeated := func(element string) string { return strings.Repeat(element, partBytes/len(element)) }
	file := handWritten(t, repeated(rowOf("", "1")), parts{sharedStringsPath: "<sst>" + repeated("<si><t/></si>") + "</sst>"})
	liveBytes := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := liveBytes()
	sheet, err := open(file, "")
	must(t, err)
	if held := liveBytes() - before; held > partBytes {
		t.Errorf("a file of %d bytes holds %d bytes", len(file), held)
	}
	runtime.KeepAlive(sheet)
}

func TestSharedStringsCannotMultiplyBeyondTheLimit(t *testing.T) {
	for columns, wantErr := range map[int]bool{10: false, 10_000: true} {
		book := excelize.NewFile()
		row := slices.Repeat([]string{"short"}, columns)
		row[0] = strings.Repeat("x", 32_000)
		if err := book.SetSheetRow("Sheet1", "A1", &row); err != nil {
			t.Fatal(err)
		}
		file, err := book.WriteToBuffer()
		if err != nil {
			t.Fatal(err)
		}
		_, err = Open(bytes.NewReader(file.Bytes()), int64(file.Len()), "", edition.Newest)
		if (err != nil) != wantErr || (wantErr && !strings.Contains(err.Error(), "a row of the workbook could expand")) {
			t.Errorf("%d columns: %v", columns, err)
		}
	}
}

func TestSheetWithALongNameIsReadOrReported(t *testing.T) {
	const long = "Sales by customer and region 2026 Q1"
	alone := sheetList(long)
	if sheet, err := open(handWritten(t, rowOf("", "1"), parts{"xl/workbook.xml": alone}), ""); err != nil || sheet.Name != long {
		t.Errorf("as the only sheet: got %+v, %v", sheet, err)
	}
	both := edit.First(alone, "</sheets>", `<sheet name="Old" r:id="a"/></sheets>`)
	if sheet, err := open(handWritten(t, rowOf("", "1"), parts{"xl/workbook.xml": both}), ""); err != nil || !slices.Equal(sheet.Others, []string{long}) {
		t.Errorf("beside another: got %+v, %v", sheet, err)
	}
}
