package xlsx

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/edition/encoding"
)

// A numberFormat specifies how a cell's style interprets the cell's number. Excel stores dates and times as numbers of
// days.
type numberFormat uint8

const (
	plainFormat numberFormat = iota
	dateFormat
	dateTimeFormat
	clockFormat
)

// text returns the text of a stored number. Any other value, such as the error #N/A, is returned unchanged.
func (f numberFormat) text(value string, book *workbook) string {
	x, err := strconv.ParseFloat(value, 64)
	const day = 24 * time.Hour
	const lastDay = 2_958_465 // 9999-12-31
	hasDate := f == dateFormat || f == dateTimeFormat || (f == clockFormat && book.edition.Has(encoding.ClockDates))
	switch {
	case err != nil, strings.Contains(value, "_"): // Only Go allows underscores in numbers.
		return value
	case f == plainFormat && value == shortSpelling(x):
		return value
	case f == clockFormat && x >= 0 && x < 1:
		return time.Time{}.Add(time.Duration(x * float64(day)).Round(time.Millisecond)).Format("15:04:05.999")
	case hasDate && x >= 0 && x < lastDay+1:
		days, fraction := math.Modf(x)
		epoch := time.Date(1899, 12, 30, 0, 0, 0, 0, time.UTC)
		if book.Properties.Date1904 {
			epoch = time.Date(1904, 1, 1, 0, 0, 0, 0, time.UTC)
		} else if days < 60 { // Excel counts 29 February 1900, which did not exist.
			days++
		}
		t := epoch.AddDate(0, 0, int(days)).Add(time.Duration(fraction * float64(day)).Round(time.Millisecond))
		if f == dateFormat && fraction == 0 {
			return t.Format(time.DateOnly)
		}
		return t.Format("2006-01-02 15:04:05.999")
	}
	if size := math.Abs(x); (size != 0 && size < 1e-6) || size >= 1e21 {
		return strconv.FormatFloat(x, 'e', -1, 64)
	}
	return strconv.FormatFloat(x, 'f', -1, 64)
}

// shortSpelling formats x with at most 15 digits, which is Excel's precision.
func shortSpelling(x float64) string {
	const precision = 15
	if text := strconv.FormatFloat(x, 'f', -1, 64); len(text)-strings.Count(text, ".") <= precision {
		return text
	}
	return strconv.FormatFloat(x, 'G', precision, 64)
}

// literalPattern matches the parts of a format code that do not refer to the value: strings, escapes, colors and
// locales.
var (
	literalPattern = regexp.MustCompile(`"[^"]*"|[\\_*].|\[[^\]]*\]|general`)
	elapsed        = regexp.MustCompile(`\[(h+|m+|s+)\]`)
)

// builtInFormat classifies one of the formats in ECMA-376, part 1, section 18.8.30.
func builtInFormat(id int) numberFormat {
	switch {
	case id == 22:
		return dateTimeFormat
	case id >= 18 && id <= 21, id == 32, id == 33, id == 45, id == 47:
		return clockFormat
	case id >= 14 && id <= 17, id >= 27 && id <= 36, id >= 50 && id <= 58:
		return dateFormat
	}
	return plainFormat
}

// customFormat classifies a format code, such as yyyy-mm-dd.
func customFormat(code string) numberFormat {
	code = strings.ToLower(code)
	if elapsed.MatchString(code) { // A duration stays a number of days.
		return plainFormat
	}
	code, _, _ = strings.Cut(literalPattern.ReplaceAllString(code, ""), ";")
	switch hasDate, hasClock := strings.ContainsAny(code, "yd"), strings.ContainsAny(code, "hs"); {
	case hasDate && hasClock:
		return dateTimeFormat
	case hasClock:
		return clockFormat
	case hasDate || strings.Contains(code, "m"):
		return dateFormat
	}
	return plainFormat
}
