package dataloader

import (
	"strings"

	"github.com/weir-ml/weir/model"
)

// minGrouped is the number of values that must look like grouped thousands. That many fractions rarely all have three
// digits by chance.
const minGrouped = 20

// notation tracks how a column writes its numbers, to distinguish thousands separators from decimal points.
type notation struct {
	grouped            string // the first number with one point followed by three digits
	groups             int    // count of such numbers
	short, contradicts bool   // There is an integer below 1000; there is a number that rules out points as thousands separators.
}

func (n *notation) add(text string) {
	digits := strings.TrimLeft(text, "+-")
	whole, fraction, hasPoint := strings.Cut(digits, ".")
	if !model.IsDigits(whole) || hasPoint && !model.IsDigits(fraction) {
		n.contradicts = true
		return
	}
	switch {
	case !hasPoint && len(whole) <= 3:
		n.short = true
	case hasPoint && len(fraction) == 3 && len(whole) <= 3 && whole != "0":
		if n.groups++; n.grouped == "" {
			n.grouped = strings.Clone(text)
		}
	default:
		n.contradicts = true
	}
}

// thousands returns an example number if the column's points are probably thousands separators, or else "".
func (n *notation) thousands() string {
	if n.contradicts || !n.short || n.groups < minGrouped {
		return ""
	}
	return n.grouped
}
