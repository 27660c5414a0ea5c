package sqlquery

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/model"
)

// form is what a field of a file looks like.
type form int

const (
	wordForm form = iota
	codeForm      // digits that are not a quantity, such as 007
	booleanForm
	integerForm
	wideForm // an integer that a float64 would round
	hugeForm // an integer beyond 64 bits
	fractionForm
	dateForm
	localForm
	instantForm
	otherTimeForm // a date that is not in ISO 8601 format
	numForms
)

// fractionPattern matches numbers as programs write them. It excludes 12E5, which is more likely a product code.
var fractionPattern = regexp.MustCompile(`^-?(((0|[1-9]\d*)\.\d*|\.\d+)([eE][-+]?\d+)?|\d[eE][-+]\d+)$|^[-+]?(?i:inf|infinity)$`)

// formOf classifies a field that is trimmed and not missing.
func formOf(text string) form {
	if unsigned := strings.TrimLeft(text, "+-"); model.IsDigits(unsigned) && len(text) <= len(unsigned)+1 {
		x, err := strconv.ParseInt(text, 10, 64)
		switch {
		case text[0] == '+' || (unsigned[0] == '0' && len(unsigned) > 1):
			return codeForm
		case err != nil:
			return hugeForm
		case x > 1<<53 || x < -1<<53:
			return wideForm
		}
		return integerForm
	}
	switch m, isTime := parseMoment(text); {
	case isTime && m.isInstant:
		return instantForm
	case isTime && m.hasClock:
		return localForm
	case isTime:
		return dateForm
	case strings.EqualFold(text, "true") || strings.EqualFold(text, "false"):
		return booleanForm
	case fractionPattern.MatchString(text) || model.Amount(text) != "":
		if _, ok := doubleType.parse(text, datetime.Plain); ok {
			return fractionForm
		}
	case strings.ContainsAny(text, "0123456789") && strings.ContainsAny(text, "/.- "):
		for _, order := range []datetime.Order{datetime.DMY, datetime.MDY} {
			if _, err := datetime.Parse(text, order); err == nil {
				return otherTimeForm
			}
		}
	}
	return wordForm
}

// survey counts the forms in a column whose file does not declare a type, or declares text.
type survey struct {
	counts   [numForms]int
	examples [numForms]string
	total    int
	// isQuoted is set if the format distinguishes strings from numbers, and the column has strings.
	isQuoted bool
}

func (s *survey) add(text string) {
	f := formOf(text)
	if s.counts[f] == 0 {
		s.examples[f] = strings.Clone(text)
	}
	s.counts[f]++
	s.total++
}

// isSettled reports whether the column has so many words that it is plainly text, and further values need not be read.
func (s *survey) isSettled() bool {
	return s.counts[wordForm] >= 1000 && 2*s.counts[wordForm] > s.total
}

func (s *survey) count(forms ...form) (n int) {
	for _, f := range forms {
		n += s.counts[f]
	}
	return n
}

// example returns a value with the first of the forms that occurs.
func (s *survey) example(forms ...form) string {
	for _, f := range forms {
		if s.counts[f] > 0 {
			return fmt.Sprintf("%.40q", s.examples[f])
		}
	}
	return ""
}

func (s *survey) hasOnlyTimes() bool {
	return s.total > 0 && s.count(dateForm, localForm, instantForm) == s.total
}

// conclude returns the type that holds all values. If that is text although most values are numbers or times, problem
// explains why, because they then compare as strings.
func (s *survey) conclude() (t Type, problem string) {
	numbers := s.count(integerForm, wideForm, hugeForm, fractionForm)
	times := s.count(dateForm, localForm, instantForm, otherTimeForm)
	switch {
	case s.total == 0:
	case s.counts[dateForm] == s.total:
		return dateType, ""
	case s.count(dateForm, localForm) == s.total:
		return timestampType, ""
	case s.hasOnlyTimes():
		if s.counts[instantForm] < s.total {
			problem = fmt.Sprintf("it has times with an offset and without, so %s is taken to be in UTC", s.example(localForm, dateForm))
		}
		return instantType, problem
	case 2*times > s.total && s.counts[otherTimeForm] > 0:
		return textType, fmt.Sprintf("it is compared as text, because %s is not in the format 2006-01-02", s.example(otherTimeForm))
	case 2*times > s.total:
		return textType, fmt.Sprintf("it is compared as text, because %s is not a time",
			s.example(wordForm, codeForm, booleanForm, integerForm, wideForm, hugeForm, fractionForm))
	case s.isQuoted && numbers == s.total && s.counts[fractionForm] > 0:
		return textType, fmt.Sprintf("it is compared as text, because the file stores numbers such as %s as strings", s.example(fractionForm))
	case s.isQuoted:
	case s.counts[booleanForm] == s.total:
		return booleanType, ""
	case s.count(integerForm, wideForm) == s.total:
		return integerType, ""
	case s.count(integerForm, fractionForm) == s.total:
		return doubleType, ""
	case numbers == s.total:
		return textType, fmt.Sprintf("it is compared as text, because a numeric type would round %s", s.example(hugeForm, wideForm))
	case 2*numbers > s.total && numbers+s.counts[codeForm] == s.total:
		return textType, fmt.Sprintf("it is compared as text, because a numeric type would drop the leading zero or plus sign of %s", s.example(codeForm))
	case 2*numbers > s.total:
		return textType, fmt.Sprintf("it is compared as text, because %s is not a number",
			s.example(wordForm, booleanForm, dateForm, localForm, instantForm, otherTimeForm))
	}
	return textType, ""
}
