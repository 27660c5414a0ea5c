package activestate

import (
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

func TestEveryOperatorAndEntryHasARow(t *testing.T) {
	listed := strings.Fields(Stateless)
	for _, row := range Rows {
		listed = append(listed, strings.Fields(row.Operators+" "+row.Entries)...)
	}
	var names []string
	for _, op := range workflow.Operators() {
		names = append(names, op.Name)
	}
	entries := new(weirv1.Entry).ProtoReflect().Descriptor().Oneofs().ByName("command").Fields()
	for i := range entries.Len() {
		names = append(names, string(entries.Get(i).Name()))
	}
	for _, name := range names {
		if !slices.Contains(listed, name) {
			t.Errorf("%s has no row; add one to Rows, or list it in Stateless if nothing of it is ever in progress", name)
		}
	}
	for _, name := range listed {
		if !slices.Contains(names, name) {
			t.Errorf("%s is neither an operator nor a kind of entry", name)
		}
	}
}
