package protocol

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
)

// A dropped input is one that a deployment's clients know, but its version does not read. It keeps its position in the
// layout, so that the values after it keep their meaning, and its own values are discarded (Y6).

// DropsInputs reports whether next lacks an input of current.
func DropsInputs(current, next *model.Signature) bool {
	return len(missingInputs(current, next)) > 0
}

// missingInputs returns the inputs of current that next lacks.
func missingInputs(current, next *model.Signature) []model.Port {
	kept := inputNames(next)
	return slices.DeleteFunc(slices.Clone(current.Inputs), func(p model.Port) bool { return kept[p.Name] })
}

func inputNames(s *model.Signature) map[string]bool {
	names := make(map[string]bool, len(s.Inputs))
	for _, p := range s.Inputs {
		names[p.Name] = true
	}
	return names
}

// dropInputs returns a copy of the layout of current in which the inputs that next lacks are dropped too.
func dropInputs(layout *weirv1.Layout, current, next *model.Signature) (*weirv1.Layout, error) {
	// Clients may have stopped sending an input that was dropped, or may send a placeholder in its position.
	read := inputNames(current)
	if i := slices.IndexFunc(next.Inputs, func(p model.Port) bool { return !read[p.Name] }); i >= 0 {
		return nil, fmt.Errorf("input %q was added", next.Inputs[i].Name)
	}
	result, kept := proto.CloneOf(layout), inputNames(next)
	for _, p := range missingInputs(current, next) {
		if shortensSeries(p.Name, kept) {
			return nil, fmt.Errorf("input %q was removed, and the inputs before it are named by their position, so their meaning may have changed", p.Name)
		}
		result.Dropped = append(result.Dropped, &weirv1.DroppedInput{Name: p.Name, Datatype: p.Datatype, Shape: p.Shape, Kind: string(p.Kind)})
	}
	return result, nil
}

// shortensSeries reports whether a removed input directly follows the last kept one of a series of generated names: those of a
// vector or an unnamed matrix, which count from 0, or those of a file without a header. Whichever column such a series loses,
// its last name is the one that disappears.
func shortensSeries(removed string, kept map[string]bool) bool {
	stem, number, isNumbered := splitNumber(removed)
	if !isNumbered || !kept[stem+strconv.Itoa(number-1)] || (!kept[stem+"0"] && stem != "column") {
		return false
	}
	for name := range kept {
		if otherStem, other, ok := splitNumber(name); ok && otherStem == stem && other > number {
			return false
		}
	}
	return true
}

// splitNumber splits a name such as embedding12 before its trailing digits.
func splitNumber(name string) (stem string, number int, ok bool) {
	stem = strings.TrimRight(name, "0123456789")
	number, err := strconv.Atoi(name[len(stem):])
	return stem, number, err == nil
}

// withDropped returns a copy of s that also has the dropped inputs of a layout.
func withDropped(s *model.Signature, layout *weirv1.Layout) *model.Signature {
	extended := *s
	extended.Inputs = slices.Clone(s.Inputs)
	for _, d := range layout.Dropped {
		extended.Inputs = append(extended.Inputs, model.Port{Name: d.Name, Datatype: d.Datatype, Shape: d.Shape, Kind: model.Kind(d.Kind), Optional: true})
	}
	return &extended
}
