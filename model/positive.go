package model

import (
	"slices"
	"strings"
)

// Positive tells which of two classes is the one to detect. Precision, recall and calibration describe that class, and
// requests rank by it. It does not affect training, or the order of the outputs.
type Positive string

const (
	// SecondIsPositive also applies to every model from before edition 9.
	SecondIsPositive Positive = ""
	FirstIsPositive  Positive = "first"
	// NeitherIsPositive means that the data does not tell. Reports then describe the second class, but no decision may
	// depend on that.
	NeitherIsPositive Positive = "neither"
)

// opposites are the conventional names of two classes, with the positive one last.
var opposites = [][2]string{
	{"0", "1"}, {"-1", "1"}, {"false", "true"}, {"f", "t"}, {"no", "yes"}, {"n", "y"}, {"negative", "positive"}, {"neg", "pos"},
}

// negations turn the name of a positive class into that of its opposite, as in "not spam" and "nonfraud".
var negations = []string{"no", "non", "not"}

// ChoosePositive returns the positive class by the conventions for names, or else the class that the other outnumbers at least
// two to one. records has the number of records of each class.
func ChoosePositive(classes []string, records []int) Positive {
	if len(classes) != 2 {
		return SecondIsPositive
	}
	first, second := strings.ToLower(PlainValue(classes[0])), strings.ToLower(PlainValue(classes[1]))
	switch {
	case isOpposite(first, second):
		return SecondIsPositive
	case isOpposite(second, first):
		return FirstIsPositive
	case 2*records[1] <= records[0]:
		return SecondIsPositive
	case 2*records[0] <= records[1]:
		return FirstIsPositive
	}
	return NeitherIsPositive
}

func isOpposite(negative, positive string) bool {
	prefix, found := strings.CutSuffix(negative, positive)
	isNegated := found && slices.Contains(negations, strings.TrimRight(prefix, " _-"))
	return isNegated || slices.Contains(opposites, [2]string{negative, positive})
}

// positiveAmong returns s.Positive for the same two classes in a possibly different order.
func (s Schema) positiveAmong(classes []string) Positive {
	if len(s.Classes) != 2 || s.Positive == NeitherIsPositive {
		return NeitherIsPositive
	}
	positive := s.Classes[1]
	if s.Positive == FirstIsPositive {
		positive = s.Classes[0]
	}
	if PlainValue(positive) == PlainValue(classes[0]) {
		return FirstIsPositive
	}
	return SecondIsPositive
}
