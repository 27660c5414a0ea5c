package model

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/text/canonical"
	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/internal/text/listtext"
	"github.com/weir-ml/weir/model/internal/binning"
)

// Term is a column or a function of a column:
//
//	minute, hour, day, weekday, month, year, dayofyear   of a time; Sunday is weekday 0
//	elapsed(date)                  whether the time is missing; the time itself becomes a numeric feature
//	month(day, DMY)                with an explicit order for dates such as 1/5/2023; see datetime.Order
//	bin(age, 10)                   equal-width intervals
//	bucket(age, 18, 25, 35)        intervals with these boundaries: below 18, from 18, from 25, from 35
//	log(amount)                    intervals between powers of two, also below 1 and below 0
//	hash(user, 262144)             feature hashing into this many buckets
//	vocabulary(city, Rome, Oslo)   these values, plus one for all others
//	exact(version)                 the verbatim string, so that 1.1 and 1.10 differ
//
// each(genres) treats a field such as "comedy|drama" as a list. The record has one key per element, and the model uses
// the mean of their rows. The separator is |, unless another is given, as in each(genres, ";"). Lists in brackets
// need none; see listtext.Elements. words(message) is the list of the words of a text.
// A function of a list, such as hash(each(genres), 1000), applies to each element.
type Term struct {
	Column string
	// Separator separates the elements of a list. It is empty for a single value.
	Separator string
	// Words splits the field into lowercase words.
	Words bool
	// Function is "" for the value itself.
	Function string
	// Order is the order of day, month and year for a time function, if the fields are ambiguous.
	Order  datetime.Order
	parser timeParser
	// Width is the interval width of "bin".
	Width float64
	// Borders are the ascending boundaries of "bucket".
	Borders []float64
	// Slots is the number of buckets of "hash".
	Slots uint64
	// Vocabulary lists the values of "vocabulary", and known holds their sorted hashes.
	Vocabulary []string
	known      []uint64
	// equalValues merges all spellings of a value; see PlainValue.
	equalValues bool
	// readsFloats applies edition.FloatsInText.
	readsFloats bool
	// keepsGaps makes a missing value keep its position in a list, which aligns parallel lists.
	keepsGaps bool
	// readsNotations is set for each() from edition.ListNotations on.
	readsNotations bool
}

// eachFunction is the function that splits a field into a list, and eachSeparator is its default separator.
const (
	eachFunction  = "each"
	eachSeparator = listtext.Bar
)

// The functions of a term.
const (
	binFunction        = "bin"
	bucketFunction     = "bucket"
	logFunction        = "log"
	hashFunction       = "hash"
	vocabularyFunction = "vocabulary"
	exactFunction      = "exact"
	// weightFunction yields the bits of a list's float32 weights. Its name cannot be written in a category definition.
	weightFunction = "(weight)"
)

// maxSlots exceeds the size of any embedding table.
const maxSlots = 1 << 40

// otherValue is the value of a term for a field outside its vocabulary. The constant is arbitrary.
const otherValue = 0xd6e8feb86659fd93

// IsList reports whether a field can have any number of values for the term.
func (t Term) IsList() bool { return t.Separator != "" }

// KeepsGaps reports whether a missing value keeps its position in the term's list.
func (t Term) KeepsGaps() bool { return t.keepsGaps }

// ReadsNotations reports whether the term reads lists by the rules of edition.ListNotations.
func (t Term) ReadsNotations() bool { return t.readsNotations }

// TakesTimes reports whether the term requires a time, or a list of times.
func (t Term) TakesTimes() bool {
	return t.Function == elapsedFunction || slices.Contains(calendarFunctions, t.Function)
}

// TakesNumbers reports whether the term requires a number, or a list of numbers.
func (t Term) TakesNumbers() bool {
	return t.Function == binFunction || t.Function == bucketFunction || t.Function == logFunction
}

// TakesNames reports whether the term treats a field as one opaque identifier, rather than a number, time, list or
// vocabulary entry.
func (t Term) TakesNames() bool {
	return !t.IsList() && (t.Function == "" || t.Function == hashFunction || t.Function == exactFunction)
}

// useEdition makes the term compare values by the rules of an edition.
func (t *Term) useEdition(e edition.Edition) {
	t.equalValues = e.Has(encoding.EqualValues) && t.Function != exactFunction
	t.readsFloats = e.Has(edition.FloatsInText) && !t.Words && (t.Function == "" || t.Function == hashFunction)
	t.readsNotations = e.Has(edition.ListNotations) && t.IsList() && !t.Words
	if t.Function == vocabularyFunction {
		t.known = make([]uint64, len(t.Vocabulary))
		for i, value := range t.Vocabulary {
			t.known[i], _ = t.hash(value)
		}
		slices.Sort(t.known)
	}
}

// equivalent reports whether two terms map fields to the same values.
func (t *Term) equivalent(other *Term) bool {
	return t.Column == other.Column && t.Separator == other.Separator && t.Words == other.Words && t.Order == other.Order &&
		t.keepsGaps == other.keepsGaps && t.hasSameValues(*other)
}

// hasSameValues reports whether two terms apply the same function, regardless of their columns.
func (t Term) hasSameValues(other Term) bool {
	return t.Function == other.Function && t.Width == other.Width && t.Slots == other.Slots &&
		slices.Equal(t.Borders, other.Borders) && slices.Equal(t.Vocabulary, other.Vocabulary)
}

func parseTerm(text string) (Term, error) {
	function, rest, isCall := strings.Cut(text, "(")
	if !isCall {
		if text == "" || strings.ContainsAny(text, ",)") {
			return Term{}, fmt.Errorf("%q is not a column; expected a column name, a function such as hour(date), or several of these joined by *", text)
		}
		return Term{Column: text}, nil
	}
	inner, closed := strings.CutSuffix(rest, ")")
	arguments := splitOutside(inner, ',')
	for i := range arguments {
		arguments[i] = strings.TrimSpace(arguments[i])
	}
	t, arguments := Term{Column: arguments[0], Function: strings.TrimSpace(function)}, arguments[1:]
	if !closed || t.Column == "" {
		return Term{}, fmt.Errorf("%q is not a function call; expected a form such as hour(date)", text)
	}
	switch t.Function {
	case eachFunction:
		t.Function = ""
		err := t.readSeparator(text, arguments)
		return t, err
	case sumFunction, meanFunction:
		return Term{}, fmt.Errorf("%s pools a whole category; put the feature cross inside it, as in %[1]s(each(genres) * city)", t.Function)
	case words:
		if len(arguments) > 0 || strings.ContainsAny(t.Column, "(*") {
			return Term{}, fmt.Errorf("%q expects a single column, as in words(message)", text)
		}
		return Term{Column: t.Column, Separator: " ", Words: true}, nil
	}
	if strings.ContainsAny(t.Column, "(*") {
		list, err := parseTerm(t.Column)
		if err != nil || !list.IsList() || list.Function != "" {
			return Term{}, fmt.Errorf("%q expects a single column, or a list column written as each(genres)", text)
		}
		t.Column = list.Column
		t.Separator = list.Separator
		t.Words = list.Words
	}
	err := t.readArguments(text, arguments)
	return t, err
}

// readSeparator parses the optional separator argument of "each".
func (t *Term) readSeparator(text string, arguments []string) (err error) {
	t.Separator = eachSeparator
	if len(arguments) == 0 {
		return nil
	}
	if t.Separator, err = strconv.Unquote(arguments[0]); err != nil || t.Separator == "" || len(arguments) > 1 {
		return fmt.Errorf("%q needs a quoted separator, as in each(genres, \";\")", text)
	}
	return nil
}

// readArguments parses the arguments that follow the column in a function.
func (t *Term) readArguments(text string, arguments []string) (err error) {
	joined := strings.Join(arguments, ", ") // Several arguments then fail to parse as a number.
	switch t.Function {
	case binFunction:
		if t.Width, err = strconv.ParseFloat(joined, 64); err != nil || !(t.Width > 0) || math.IsInf(t.Width, 0) {
			return fmt.Errorf("%q needs a bin width, as in bin(distance, 100)", text)
		}
	case bucketFunction:
		for _, argument := range arguments {
			boundary, err := parseFinite(argument)
			if n := len(t.Borders); err != nil || (n > 0 && boundary <= t.Borders[n-1]) {
				return fmt.Errorf("%q has an invalid boundary %q: expected numbers in strictly ascending order", text, argument)
			}
			t.Borders = append(t.Borders, boundary)
		}
		if len(t.Borders) == 0 {
			return fmt.Errorf("%q needs bucket boundaries, as in bucket(age, 18, 25, 35)", text)
		}
	case hashFunction:
		if t.Slots, err = strconv.ParseUint(joined, 10, 64); err != nil || t.Slots < 2 || t.Slots > maxSlots {
			return fmt.Errorf("%q needs the number of hash buckets, as in hash(user, 262144)", text)
		}
	case vocabularyFunction:
		return t.readVocabulary(text, arguments)
	default:
		if t.TakesTimes() {
			return t.readOrder(text, arguments)
		}
		if t.Function != logFunction && t.Function != exactFunction {
			return fmt.Errorf("unknown function %q (available: %s, bin, bucket, log, hash, vocabulary, exact, each, words)",
				t.Function, strings.Join(calendarFunctions, ", "))
		}
		if len(arguments) > 0 {
			return fmt.Errorf("%s takes exactly one column", t.Function)
		}
	}
	return nil
}

// readVocabulary parses values, which may be quoted.
func (t *Term) readVocabulary(text string, arguments []string) error {
	for _, value := range arguments {
		if unquoted, err := strconv.Unquote(value); err == nil {
			value = unquoted
		}
		value = strings.TrimSpace(value)
		if value == "" {
			return fmt.Errorf("%q has an empty value; remove it, because missing values always form a separate category", text)
		}
		t.Vocabulary = append(t.Vocabulary, value)
	}
	if len(t.Vocabulary) == 0 {
		return fmt.Errorf("%q needs a list of values, as in vocabulary(city, Rome, Oslo)", text)
	}
	t.useEdition(edition.First)
	return nil
}

// String returns the canonical definition of the term.
func (t Term) String() string {
	operand := t.Column
	if t.Words {
		operand = fmt.Sprintf("%s(%s)", words, t.Column)
	} else if t.IsList() && t.Separator != eachSeparator {
		operand = fmt.Sprintf("%s(%s, %s)", eachFunction, t.Column, strconv.Quote(t.Separator))
	} else if t.IsList() {
		operand = fmt.Sprintf("%s(%s)", eachFunction, t.Column)
	}
	if t.Function == "" {
		return operand
	}
	arguments := []string{operand}
	if t.Order != datetime.Plain {
		arguments = append(arguments, string(t.Order))
	}
	switch t.Function {
	case binFunction:
		arguments = append(arguments, shortNumber(t.Width))
	case bucketFunction:
		for _, border := range t.Borders {
			arguments = append(arguments, shortNumber(border))
		}
	case hashFunction:
		arguments = append(arguments, strconv.FormatUint(t.Slots, 10))
	case vocabularyFunction:
		for _, value := range t.Vocabulary {
			if strings.ContainsAny(value, `,()*"'`+"`") {
				value = strconv.Quote(value)
			}
			arguments = append(arguments, value)
		}
	}
	return fmt.Sprintf("%s(%s)", t.Function, strings.Join(arguments, ", "))
}

func shortNumber(x float64) string { return strconv.FormatFloat(x, 'g', -1, 64) }

func parseFinite(text string) (float64, error) {
	x, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(x) || math.IsInf(x, 0) {
		return 0, errors.New("not a finite number")
	}
	return x, nil
}

// hash returns the hash and the canonical form of a trimmed field.
func (t *Term) hash(field string) (value uint64, plain string) {
	if t.equalValues {
		field = canonical.Value(field)
	}
	return xxhash.Sum64String(field), field
}

// Text returns the term's value for a field, or for one element of a list.
func (t *Term) Text(field string) (uint64, error) {
	if t.readsFloats {
		var err error
		if field, err = floatName(field); err != nil {
			return 0, err
		}
	}
	switch t.Function {
	case "", exactFunction:
		value, _ := t.hash(field)
		return value, nil
	case hashFunction:
		value, _ := t.hash(field)
		return value % t.Slots, nil
	case vocabularyFunction:
		value, _ := t.hash(field)
		if _, known := slices.BinarySearch(t.known, value); !known {
			return otherValue, nil
		}
		return value, nil
	case weightFunction:
		x, err := parseFinite(field)
		if err != nil || math.Abs(x) > math.MaxFloat32 {
			return 0, fmt.Errorf("the weight %.40q is not a number", field)
		}
		return uint64(math.Float32bits(float32(x))), nil
	case binFunction, bucketFunction, logFunction:
		x, err := parseFinite(field)
		if err != nil {
			return 0, fmt.Errorf("%.40q is not a number", field)
		}
		return t.interval(x), nil
	}
	instant, err := t.readTime(field)
	if err != nil {
		return 0, err
	}
	return t.Time(instant), nil
}

// interval returns the index of the interval that contains x.
func (t *Term) interval(x float64) uint64 {
	switch t.Function {
	case bucketFunction:
		return binning.Bucket(t.Borders, x)
	case logFunction:
		return binning.Log(x)
	}
	return binning.Bin(t.Width, x)
}

// words is the function that splits a text into a list of words.
const words = "words"

// elements returns the untrimmed elements of a list. Words are lowercased runs of letters and digits, so "Free!" and
// "free" are equal.
func (t *Term) elements(field string) iter.Seq[string] {
	if t.Words {
		return canonical.Words(field)
	}
	if t.readsNotations {
		return listtext.Elements(field, t.Separator)
	}
	return strings.SplitSeq(field, t.Separator)
}

// withSeparatorAdvice extends the error for an invalid element that looks like a list with another separator.
func (t *Term) withSeparatorAdvice(err error, element string) error {
	separator := listtext.SeparatorIn(element)
	if !t.readsNotations || separator == "" || t.TakesTimes() {
		return err
	}
	return fmt.Errorf("%w; if %s separate the values, write each(COLUMN, %q) in 'categories'", err, listtext.Name(separator), separator)
}
