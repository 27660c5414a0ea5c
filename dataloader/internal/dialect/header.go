// Package dialect infers how a delimited text file is written from a sample: where its header is, and how it writes
// numbers. Start with FindHeader and Column.
package dialect

import (
	"encoding/csv"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// Separators are the characters that may separate fields.
const Separators = ",;\t|"

const (
	// MaxTitleRows is the number of non-empty lines above the header that FindHeader detects.
	MaxTitleRows = 30
	// sampledRecords is the number of records that must mostly fit a header.
	sampledRecords = 20
)

// Declared returns the separator that a first line such as "sep=;" declares, as Excel supports, or 0.
func Declared(text string) byte {
	line, _, _ := strings.Cut(text, "\n")
	line = strings.TrimPrefix(strings.TrimRight(line, "\r"), `"`)
	if len(line) < len("sep=;") || !strings.EqualFold(line[:4], "sep=") {
		return 0
	}
	if separator := line[4]; separator < 0x7f && separator != '"' && strings.Trim(line[5:], `"`+Separators) == "" {
		return separator
	}
	return 0
}

type record struct {
	fields    []string // trimmed, without trailing empty ones
	width     int      // including the trailing empty fields
	numFilled int      // non-empty fields
	line      int      // 1-based
}

func parse(text string, separator byte) (records []record) {
	r := csv.NewReader(strings.NewReader(text))
	r.Comma, r.FieldsPerRecord, r.LazyQuotes = rune(separator), -1, true
	for len(records) <= MaxTitleRows+sampledRecords {
		fields, err := r.Read()
		if err != nil {
			break
		}
		next := record{width: len(fields)}
		next.line, _ = r.FieldPos(0)
		for i := range fields {
			fields[i] = strings.TrimSpace(fields[i])
			if fields[i] != "" {
				next.fields, next.numFilled = fields[:i+1], next.numFilled+1
			}
		}
		if next.numFilled > 0 {
			records = append(records, next)
		}
	}
	return records
}

// FindHeader returns the number of lines above the header, and the separator if there are any such lines. It returns 0
// unless the first line cannot be the header and a later one clearly is.
func FindHeader(text, separators string, missing func(string) bool) (skip int, separator byte) {
	tables := make([][]record, len(separators))
	for i := range tables {
		tables[i] = parse(text, separators[i])
		if len(tables[i]) > 0 && fitsAsHeader(tables[i]) {
			preamble := strings.Join(strings.SplitN(text, "\n", tables[i][0].line)[:tables[i][0].line-1], "")
			if strings.Trim(preamble, "\r") == "" { // Readers skip empty lines anyway.
				return 0, 0
			}
			return tables[i][0].line - 1, separators[i]
		}
	}
	columns := 0
	for i, records := range tables {
		maxTitleWidth := 0 // the width of the widest title row
		for row := 1; row < min(len(records)-1, MaxTitleRows+1); row++ {
			maxTitleWidth = max(maxTitleWidth, records[row-1].numFilled)
			if r := records[row]; r.numFilled > max(maxTitleWidth, columns) && fitsAsHeader(records[row:]) && isHeader(records[row-1:], missing) {
				skip, separator, columns = r.line-1, separators[i], r.numFilled
				break
			}
		}
	}
	return skip, separator
}

// fitsAsHeader reports whether the first record has a name for each column of the next record and of most that follow.
// One name may be empty, as pandas writes it for the index.
func fitsAsHeader(records []record) bool {
	n := len(records[0].fields)
	dataRows := records[1:min(len(records), sampledRecords+1)]
	if n < 2 || records[0].numFilled < n-1 {
		return false
	}
	numFitting := 0
	for i, r := range dataRows {
		if r.width >= n && len(r.fields) <= n {
			numFitting++
		} else if i == 0 {
			return false
		}
	}
	return 2*numFitting >= len(dataRows)
}

// isHeader reports whether records[1] is a header, rather than a record below the header records[0].
func isHeader(records []record, missing func(string) bool) bool {
	title, header, dataRows := records[0], records[1], records[2:]
	setOff := header.line > title.line+1 || (title.numFilled == 1 && title.width >= len(header.fields))
	if len(slices.Compact(slices.Sorted(slices.Values(header.fields)))) < len(header.fields) {
		return false
	}
	aboveNumbers := false
	for i, name := range header.fields {
		year, _ := strconv.Atoi(name)
		if (name != "" && missing(name)) || (isNumber(name) && !(setOff && year >= 1900 && year <= 2100)) {
			return false
		}
		numbers := 0
		for _, r := range dataRows {
			if i < len(r.fields) && isNumber(r.fields[i]) {
				numbers++
			}
		}
		aboveNumbers = aboveNumbers || 2*numbers > len(dataRows)
	}
	return setOff || aboveNumbers
}

func isNumber(text string) bool {
	_, okWithPoint := normalize(text, '.')
	_, okWithComma := normalize(text, ',')
	return okWithPoint || okWithComma
}

var libSVMRecord = lazyregexp.New(`^\s*[-+]?\d[\d.]*([ \t]+qid:\d+)?[ \t]+\d+:[-+]?[\d.]+(\s|[eE]|$)`)

// IsLibSVM reports whether text starts with a label and a feature of the LibSVM format, as in 1 7:0.5.
func IsLibSVM(text string) bool { return libSVMRecord().MatchString(text) }
