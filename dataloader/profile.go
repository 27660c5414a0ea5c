package dataloader

import (
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/model"
)

// columnProfiler collects the statistics of one column. Each value is classified independently, so the inferred type
// does not depend on their order.
type columnProfiler struct {
	name        string
	missingFrom string // see Column.Without
	foreign     bool
	markers     *model.Markers
	// markerCounts counts the missing-value markers. placeholderCounts counts the strings that denote a missing value
	// only among numbers and times, and are ordinary values in a string column.
	markerCounts, placeholderCounts map[string]int
	shortWords                      wordCounter
	isText                          bool
	values                          valueCounter
	numPresent                      int // records with a value
	numNumbers                      int // records with a number
	numMisformatted                 int // records with a number in a notation that ParseNumber rejects, such as 1.234,5
	codes                           codeCounter
	notation                        notation
	times                           timeProfiler
	timestamps                      timeProfiler // numbers that are also times, such as 20060102
	words                           int          // total words in all strings
	lists                           listProfiler
	allIntegers                     bool         // All numbers are integers.
	hasLeadingZero                  bool         // Some number has a leading zero.
	shape                           tabular.Kind // List or Nested, if the file declares it
	// Errors for the first value that is not a number, and the first that is not a time.
	firstNonNumber, firstNonTime string
	decimalAdvice                string // see tabular.Layout.DecimalAdvice

	min, max  float64
	moments   moments
	histogram evenSample // sample for the histogram
	extent    rangeSketch
	runs      int    // see Column.Runs
	last      []byte // value of the current run
	sample    []uint64
	// sampleNumbers is parallel to sample.
	sampleNumbers []float64
}

func newColumnProfiler(name string, columns int, markers *model.Markers) columnProfiler {
	limit := min(maxHistogramSample, maxSampledValues/columns)
	return columnProfiler{
		histogram: evenSample{limit: limit}, times: newTimeProfiler(limit), timestamps: newTimeProfiler(limit),
		markers: markers, markerCounts: make(map[string]int), placeholderCounts: make(map[string]int),
		name: name, allIntegers: true, extent: newRangeSketch(columns),
		min: math.Inf(1), max: math.Inf(-1), values: newValueCounter(columns),
	}
}

// add adds the next value. locate formats an error with the value's position.
func (c *columnProfiler) add(text string, locate func(error) string) {
	text = strings.TrimSpace(text)
	switch {
	case text == "":
		return
	case c.markers.Missing(text, false):
		increment(c.markerCounts, text)
		return
	case c.markers.Placeholder(text):
		increment(c.placeholderCounts, text)
		return
	}
	c.numPresent++
	if text != string(c.last) {
		c.runs, c.last = c.runs+1, append(c.last[:0], text...)
	}
	c.values.add(text)
	isTime := c.times.count() > c.numNumbers && c.times.add(text) // A value of only digits follows the majority of the column.
	isNumber := !isTime && c.addNumber(text)
	if isNumber {
		c.codes.add(text, locate)
	} else {
		c.addNonNumber(text, locate)
		isTime = isTime || c.times.add(text)
	}
	if !isTime && c.firstNonTime == "" {
		_, err := datetime.Parse(text, datetime.Plain)
		c.firstNonTime = locate(err)
	}
	if !isTime && !isNumber {
		c.shortWords.add(c.lists.add(text))
		c.words += strings.Count(text, " ") + 1
	}
}

// increment increments the count of text. It clones a new key, so that the map does not retain the reader's buffer.
func increment(counts map[string]int, text string) {
	if _, found := counts[text]; !found {
		text = strings.Clone(text)
	}
	counts[text]++
}

// parseProfiledNumber parses a non-empty field. It returns false unless the field is a number that a model can use.
// It accepts what tabular.ParseNumber does, and amounts, but keeps the precision of a float64.
func parseProfiledNumber(text string) (float64, bool) {
	if text[0] > '9' && text[0] < utf8.RuneSelf { // Fast path: most values of a string column start with a letter.
		return 0, false
	}
	x, err := strconv.ParseFloat(text, 64)
	if err != nil {
		x, err = strconv.ParseFloat(model.Amount(text), 64)
	}
	return x, err == nil && !math.IsInf(float64(float32(x)), 0)
}

// addNumber adds text to the numeric statistics. It returns false if text is not a usable number.
func (c *columnProfiler) addNumber(text string) bool {
	x, ok := parseProfiledNumber(text)
	if !ok {
		return false
	}
	c.numNumbers++
	c.notation.add(text)
	c.allIntegers = c.allIntegers && x == math.Trunc(x)
	c.hasLeadingZero = c.hasLeadingZero || (len(text) > 1 && text[0] == '0' && text[1] >= '0' && text[1] <= '9')
	c.min, c.max = min(c.min, x), max(c.max, x)
	c.moments.add(x, float64(c.numNumbers))
	c.histogram.add(x)
	c.extent.add(float32(x))
	if n := len(text); c.allIntegers && c.timestamps.count() == c.numNumbers-1 && (n == 8 || n == 12 || n == 14) {
		c.timestamps.add(text)
	}
	return true
}

// addNonNumber records a value that is not a number.
func (c *columnProfiler) addNonNumber(text string, locate func(error) string) {
	if strings.Contains(text, ",") && model.NumberAdvice(text) != "" {
		c.numMisformatted++
	}
	if c.firstNonNumber != "" {
		return
	}
	_, err := tabular.ParseNumber(text)
	c.firstNonNumber = locate(err)
	if value := (*tabular.ValueError)(nil); errors.As(err, &value) && value.Advice != "" {
		c.firstNonNumber += ": " + value.Advice + c.decimalAdvice
	}
}

// valuesPerMismatch is the minimum ratio of values to type mismatches. A column with more mismatches has the type text.
const valuesPerMismatch = 10

// describe infers the column's type and returns its statistics. records is the number of records in the table.
func (c *columnProfiler) describe(records int) Column {
	if c.shape == tabular.Nested {
		return Column{Name: c.name, Type: TypeStructure}
	}
	if limit := c.numPresent / valuesPerMismatch; c.numPresent-c.numNumbers > limit && c.numPresent-c.times.count() > limit {
		c.isText = true
		for text, records := range c.placeholderCounts {
			c.numPresent += records
			c.values.addMany(text, records)
		}
	}
	column := Column{Name: c.name, Missing: records - c.numPresent, Sample: c.sample, Runs: c.runs}
	column.Distinct, column.Estimated, column.Frequent = c.values.summary(maxListedValues)
	c.values.describeSpellings(&column)
	if c.shape == tabular.List && c.numPresent > 0 {
		column.Type = TypeList
		if c.lists.numBars == c.numPresent {
			column.Length = c.lists.vectors.VectorLength()
		}
		return column
	}
	switch {
	case 2*(c.numNumbers+c.numMisformatted) > c.numPresent:
		column.Odd = c.numPresent - c.numNumbers
		column.FirstOdd = c.firstNonNumber
	case 2*c.times.count() > c.numPresent:
		column.Odd = c.numPresent - c.times.count()
		column.FirstOdd = c.firstNonTime
	}
	if column.Odd == 0 {
		column.FirstOdd = ""
	}
	limit := c.numPresent / valuesPerMismatch
	switch {
	case c.numPresent == 0:
	case c.numPresent-c.numNumbers <= limit && c.timestamps.count() == c.numNumbers:
		c.timestamps.describe(&column)
		column.SampleNumbers = c.sampleNumbers
	case c.numPresent-c.numNumbers <= limit:
		column.Type = TypeNumber
		if c.allIntegers {
			column.Type, column.Padded = TypeInteger, c.hasLeadingZero
		}
		column.Numbers = &Numbers{Min: c.min, Mean: c.moments.mean, Max: c.max, Deviation: math.Sqrt(c.moments.sumSquares / float64(c.numNumbers))}
		column.Outlier = c.extent.outlier(c.extent.min, c.extent.max, column.Numbers.Deviation, c.numNumbers)
		column.SampleNumbers = c.sampleNumbers
		column.Stamps = column.Numbers.mayBeTimes()
		column.Thousands = c.notation.thousandsExample()
		column.Histogram = c.histogram.histogram(c.allIntegers)
	case c.numPresent-c.times.count() <= limit:
		c.times.describe(&column)
		column.SampleNumbers = c.sampleNumbers
	default:
		column.Type = TypeText
		column.MissingCodes = c.markerCounts[model.AmbiguousMarker]
		if separator, isList := c.lists.notation(c.numPresent); isList {
			column.Type, column.Separator = TypeList, separator
			column.Odd, column.FirstOdd = 0, "" // The numbers are lists of one element.
		} else {
			column.Words = float64(c.words) / float64(c.numPresent)
		}
	}
	return column
}

// missingValues returns the missing-value markers found in the columns. It returns nil if one of them is an ordinary
// value in some column, because no single list then fits all columns.
func missingValues(columns []columnProfiler) []string {
	values := make(map[string]int)
	for i := range columns {
		c := &columns[i]
		if c.isText && len(c.placeholderCounts) > 0 {
			return nil
		}
		maps.Copy(values, c.markerCounts)
		maps.Copy(values, c.placeholderCounts)
	}
	return slices.Sorted(maps.Keys(values))
}

// minGrouped is the number of values that must look like grouped thousands. That many fractions rarely all have three
// digits by chance.
const minGrouped = 20

// notation tracks how a column writes its numbers, to distinguish thousands separators from decimal points.
type notation struct {
	groupedExample                     string // the first number with one point followed by three digits
	groups                             int    // count of such numbers
	hasSmallInteger, hasCounterexample bool   // There is an integer below 1000; there is a number that rules out points as thousands separators.
}

func (n *notation) add(text string) {
	digits := strings.TrimLeft(text, "+-")
	intPart, fraction, hasPoint := strings.Cut(digits, ".")
	if !model.IsDigits(intPart) || (hasPoint && !model.IsDigits(fraction)) {
		n.hasCounterexample = true
		return
	}
	switch {
	case !hasPoint && len(intPart) <= 3:
		n.hasSmallInteger = true
	case hasPoint && len(fraction) == 3 && len(intPart) <= 3 && intPart != "0":
		n.groups++
		if n.groupedExample == "" {
			n.groupedExample = strings.Clone(text)
		}
	default:
		n.hasCounterexample = true
	}
}

// thousandsExample returns an example number if the column's points are probably thousands separators, or else "".
func (n *notation) thousandsExample() string {
	if n.hasCounterexample || !n.hasSmallInteger || n.groups < minGrouped {
		return ""
	}
	return n.groupedExample
}
