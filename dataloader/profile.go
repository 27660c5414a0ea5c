package dataloader

import (
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/internal/datetime"
	"github.com/weir-ml/weir/model"
)

// columnProfiler collects what describe tells. Every value counts by itself, so their order changes nothing.
type columnProfiler struct {
	name    string
	without string // see Column.Without
	foreign bool
	markers *model.Markers
	// marked counts texts that stand for missing values, and placeholders those that do so among numbers and times alone. They are values
	// in a column of words.
	marked, placeholders map[string]int
	ofWords              bool
	values               valueCounter
	present              int // records with a value
	numbers              int // records with a number
	unread               int // records with a number as parseNumber does not read it, such as 1.234,5
	notation             notation
	times                timeProfiler
	stamps               timeProfiler // of the numbers: 20060102 is one, and a time
	words                int          // of all texts
	lists                int          // records with a text that has a | in it
	vectors              vectorLists
	whole                bool // all numbers are
	padded               bool // some begin with a 0 that says nothing
	shape                kind // list or nested, if the file says so
	// What is wrong with the first values that are no number and no time.
	noNumber, noTime string
	decimalAdvice    string // see layout.decimalAdvice

	min, max float64
	moments  moments
	spread   evenSample // of the numbers
	extent   rangeSketch
	sample   []uint64
	// sampleNumbers is parallel to sample.
	sampleNumbers []float64
}

func newColumnProfiler(name string, columns int, markers *model.Markers) columnProfiler {
	limit := min(maxSpread, maxSampledValues/columns)
	return columnProfiler{
		spread: evenSample{limit: limit}, times: newTimeProfiler(limit), stamps: newTimeProfiler(limit),
		markers: markers, marked: make(map[string]int), placeholders: make(map[string]int),
		name: name, whole: true, extent: newRangeSketch(columns),
		min: math.Inf(1), max: math.Inf(-1), values: newValueCounter(columns),
	}
}

// add takes the next value. at says where it is, before an error about it.
func (c *columnProfiler) add(text string, at func(error) string) {
	text = strings.TrimSpace(text)
	switch {
	case text == "":
		return
	case c.markers.Missing(text, false):
		count(c.marked, text)
		return
	case c.markers.Placeholder(text):
		count(c.placeholders, text)
		return
	}
	c.present++
	c.values.add(text)
	isTime := c.times.count() > c.numbers && c.times.add(text) // Digits alone are what most other values are.
	isNumber := !isTime && c.addNumber(text)
	if !isNumber {
		c.missNumber(text, at)
		isTime = isTime || c.times.add(text)
	}
	if !isTime && c.noTime == "" {
		_, err := datetime.Parse(text, datetime.Plain)
		c.noTime = at(err)
	}
	if !isTime && !isNumber {
		c.words += strings.Count(text, " ") + 1
		if strings.Contains(text, listSeparator) {
			c.lists++
			c.vectors.note(text)
		}
	}
}

// count adds one to the count of a text, which is only borrowed.
func count(counts map[string]int, text string) {
	if _, known := counts[text]; !known {
		text = strings.Clone(text)
	}
	counts[text]++
}

// profiledNumber parses a non-empty field. It returns false for what is no number that a model can take.
func profiledNumber(text string) (float64, bool) {
	if text[0] > '9' && text[0] < utf8.RuneSelf { // Words are no numbers, and most columns of text have no others.
		return 0, false
	}
	if strings.ContainsAny(text, "_xX") { // ParseFloat takes Go's literals, but 2024_01 and 0x1p4 are codes.
		return 0, false
	}
	x, err := strconv.ParseFloat(text, 64)
	if err != nil {
		x, err = strconv.ParseFloat(model.Amount(text), 64)
	}
	return x, err == nil && !math.IsInf(float64(float32(x)), 0)
}

// addNumber returns false for what is no number that a model can take.
func (c *columnProfiler) addNumber(text string) bool {
	x, ok := profiledNumber(text)
	if !ok {
		return false
	}
	c.numbers++
	c.notation.add(text)
	c.whole = c.whole && x == math.Trunc(x)
	c.padded = c.padded || len(text) > 1 && text[0] == '0' && text[1] >= '0' && text[1] <= '9'
	c.min, c.max = min(c.min, x), max(c.max, x)
	c.moments.add(x, float64(c.numbers))
	c.spread.add(x)
	c.extent.add(float32(x))
	if n := len(text); c.whole && c.stamps.count() == c.numbers-1 && (n == 8 || n == 12 || n == 14) {
		c.stamps.add(text)
	}
	return true
}

// missNumber takes a text that is no number.
func (c *columnProfiler) missNumber(text string, at func(error) string) {
	if strings.Contains(text, ",") && model.NumberAdvice(text) != "" {
		c.unread++
	}
	if c.noNumber != "" {
		return
	}
	_, err := parseNumber(text)
	c.noNumber = at(err)
	if value := (*valueError)(nil); errors.As(err, &value) && value.advice != "" {
		c.noNumber += ": " + value.advice + c.decimalAdvice
	}
}

// usualForOdd is how many values a column must have for each odd one, or its type is that of any text.
const usualForOdd = 10

func (c *columnProfiler) describe(records int) Column {
	if c.shape == nested {
		return Column{Name: c.name, Type: TypeStructure}
	}
	if limit := c.present / usualForOdd; c.present-c.numbers > limit && c.present-c.times.count() > limit {
		c.ofWords = true
		for text, records := range c.placeholders {
			c.present += records
			c.values.addMany(text, records)
		}
	}
	column := Column{Name: c.name, Missing: records - c.present, Sample: c.sample}
	column.Distinct, column.Estimated, column.Frequent = c.values.summary(listedValues)
	c.values.describeSpellings(&column)
	if c.shape == list && c.present > 0 {
		column.Type = TypeList
		if c.lists == c.present {
			column.Length = c.vectors.vectorLength()
		}
		return column
	}
	switch {
	case 2*(c.numbers+c.unread) > c.present:
		column.Odd, column.FirstOdd = c.present-c.numbers, c.noNumber
	case 2*c.times.count() > c.present:
		column.Odd, column.FirstOdd = c.present-c.times.count(), c.noTime
	}
	if column.Odd == 0 {
		column.FirstOdd = ""
	}
	limit := c.present / usualForOdd
	switch {
	case c.present == 0:
	case c.present-c.numbers <= limit && c.stamps.count() == c.numbers:
		c.stamps.describe(&column)
	case c.present-c.numbers <= limit:
		column.Type = TypeNumber
		if c.whole {
			column.Type, column.Padded = TypeInteger, c.padded
		}
		column.Numbers = &Numbers{Min: c.min, Mean: c.moments.mean, Max: c.max, Deviation: math.Sqrt(c.moments.squares / float64(c.numbers))}
		column.Outlier = c.extent.outlier(c.extent.min, c.extent.max, column.Numbers.Deviation, c.numbers)
		column.SampleNumbers = c.sampleNumbers
		column.Stamps = column.Numbers.mayBeTimes()
		column.Thousands = c.notation.thousands()
		column.Histogram = c.spread.histogram(c.whole)
	case c.present-c.times.count() <= limit:
		c.times.describe(&column)
	default:
		column.Type, column.MissingCodes = TypeText, c.marked[model.AmbiguousMarker]
		if 4*c.lists > c.present {
			column.Type = TypeList
		} else {
			column.Words = float64(c.words) / float64(c.present)
		}
	}
	return column
}

// missingValues returns the texts that stand for missing values in some columns, unless one is a value in another column: then no list
// says the same of all.
func missingValues(columns []columnProfiler) []string {
	texts := make(map[string]int)
	for i := range columns {
		c := &columns[i]
		if c.ofWords && len(c.placeholders) > 0 {
			return nil
		}
		maps.Copy(texts, c.marked)
		maps.Copy(texts, c.placeholders)
	}
	return slices.Sorted(maps.Keys(texts))
}
