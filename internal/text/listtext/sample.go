package listtext

import (
	"cmp"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// separators are the usual separators besides the bar. Those that are least likely to occur inside a value come first.
var separators = []struct{ text, name string }{
	{"\x02", "Hive's control characters"}, {"^", "carets"}, {";", "semicolons"}, {"\t", "tabs"}, {",", "commas"}, {" ", "spaces"},
}

// Name returns the plural noun for a separator that a Sample or SeparatorIn has found.
func Name(separator string) string {
	for _, s := range separators {
		if s.text == separator {
			return s.name
		}
	}
	return "bars"
}

// SeparatorIn returns the first of the usual separators, other than the bar, that text contains, or "".
func SeparatorIn(text string) string {
	for _, s := range separators {
		if strings.Contains(text, s.text) {
			return s.text
		}
	}
	return ""
}

const (
	sampleSize    = 128
	maxValueBytes = 160
)

// Sample holds the distinct values of a column that have the lowest hashes, so it does not depend on their order.
type Sample []SampledValue

// SampledValue is the start of a value, with the hash of the whole.
type SampledValue struct {
	Hash uint64
	Text string
}

// Add adds a trimmed value.
func (s *Sample) Add(text string) { s.add(SampledValue{xxhash.Sum64String(text), text}) }

func (s *Sample) add(v SampledValue) {
	if len(*s) == sampleSize && v.Hash >= (*s)[sampleSize-1].Hash {
		return
	}
	i, found := slices.BinarySearchFunc(*s, v.Hash, func(known SampledValue, hash uint64) int { return cmp.Compare(known.Hash, hash) })
	if found {
		return
	}
	if len(v.Text) > maxValueBytes {
		v.Text = v.Text[:maxValueBytes]
		if end := strings.LastIndexAny(v.Text, "\x02^;\t, "); end > 0 { // Keep only whole elements.
			v.Text = strings.TrimRight(v.Text[:end], ", ")
		}
	}
	v.Text = strings.Clone(strings.ToValidUTF8(v.Text, ""))
	*s = slices.Insert(*s, i, v)
	*s = (*s)[:min(len(*s), sampleSize)]
}

// ListSeparator returns the separator that a column of lists appears to have, and a value that contains it. It returns
// "" if the values are plainly single, as New York and "Rome, Italy" are.
func (s Sample) ListSeparator() (separator, example string) {
	for _, candidate := range separators {
		e := s.split(candidate.text)
		isPunctuation := candidate.text == " " || (candidate.text == "," && e.hasSpaceAfter)
		if e.isCommon() && (!isPunctuation || e.hasIDs() || e.isInterchangeable()) {
			return candidate.text, e.example
		}
	}
	return "", ""
}

// InferSeparator returns the separator of a column that may also hold prose, addresses or phone numbers. It returns ""
// unless the values are clearly lists.
func (s Sample) InferSeparator() string {
	const maxTags = 5 // Longer runs of words are prose.
	for _, candidate := range separators {
		e := s.split(candidate.text)
		if !e.isCommon() {
			continue
		}
		isIDList := e.hasIDs() && (len(e.lengths) >= 3 || e.isInterchangeable())
		isTagList := e.isInterchangeable() && e.elements >= 2*len(e.positions) && 20*e.phrases <= e.elements
		if candidate.text == " " {
			isTagList = isTagList && e.elements >= 4*len(e.positions) && e.elements < maxTags*e.lists
		}
		if isIDList || isTagList {
			return candidate.text
		}
	}
	return ""
}

// evidence describes the values of a sample when they are split at one separator.
type evidence struct {
	values, lists int // all values, and those with several elements
	// elements counts the elements of the lists. ids and phrases count those that look like identifiers, and like prose.
	elements, ids, phrases int
	lengths                map[int]bool
	positions              map[string]position // by element
	hasSpaceAfter          bool                // A space follows some separator.
	example                string
}

// position records where an element occurs in lists.
type position struct{ isFirst, isLater bool }

func (s Sample) split(separator string) evidence {
	e := evidence{values: len(s), lengths: make(map[int]bool), positions: make(map[string]position)}
	for _, v := range s {
		elements := slices.DeleteFunc(strings.Split(v.Text, separator), func(text string) bool { return strings.TrimSpace(text) == "" })
		e.lengths[len(elements)] = true
		if len(elements) < 2 {
			continue
		}
		e.lists++
		e.example = cmp.Or(e.example, v.Text)
		e.hasSpaceAfter = e.hasSpaceAfter || strings.Contains(v.Text, separator+" ")
		for i, element := range elements {
			e.addElement(strings.TrimSpace(element), i == 0)
		}
	}
	return e
}

func (e *evidence) addElement(element string, isFirst bool) {
	const maxWords = 3
	e.elements++
	if strings.ContainsAny(element, "0123456789") && !strings.ContainsAny(element, ` ,.;"'()[]{}`) {
		e.ids++
	}
	if strings.Count(element, " ") >= maxWords || strings.ContainsAny(element[len(element)-1:], ".,!?") || strings.ContainsAny(element, `"[]{}`) ||
		slices.Contains(functionWords, element) {
		e.phrases++
	}
	p := e.positions[element]
	e.positions[element] = position{p.isFirst || isFirst, p.isLater || !isFirst}
}

// functionWords distinguish short sentences from tags.
var functionWords = []string{"a", "an", "the", "and", "of", "to", "is", "it", "not", "very", "was", "for", "I"}

func (e *evidence) isCommon() bool { return e.lists > 0 && 4*e.lists >= e.values }

func (e *evidence) hasIDs() bool { return 20*e.ids >= 19*e.elements }

// isInterchangeable reports whether many elements that start a list also occur later in one. The parts of names,
// addresses and codes keep their positions.
func (e *evidence) isInterchangeable() bool {
	first, both := 0, 0
	for _, p := range e.positions {
		if p.isFirst {
			first++
		}
		if p.isFirst && p.isLater {
			both++
		}
	}
	return both >= 2 && 3*both >= first
}
