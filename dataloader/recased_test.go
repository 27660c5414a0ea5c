package dataloader

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

func TestWarmStartAcceptsSuggestedClassesAfterCaseChange(t *testing.T) {
	describe := func(values string, classes []string) model.Schema {
		t.Helper()
		all := strings.Fields(values)
		content := labelCSV(60, func(i int) string { return all[i%len(all)] })
		d := Description{Edition: edition.Newest, Files: []File{{Path: "a.csv"}}, Label: "y", Holdout: 0.2, Classes: classes}
		train, _, err := Describe(t.Context(), openBytes([]byte(content)), d)
		if err != nil {
			t.Fatal(err)
		}
		return train.Schema
	}
	for _, c := range []struct{ before, after, want string }{
		{"no yes", "NO YES", "no yes"},
		{"no yes", "no Yes", "no yes"},
		{"cat dog eel", "CAT dog fox", "cat dog eel fox"},
		{"no yes", "NO YES maybe", ""},
	} {
		previous := describe(c.before, nil)
		_, notes, err := describe(c.after, nil).Continue(previous)
		advice := regexp.MustCompile(`set 'classes: (\[.*?\])`).FindStringSubmatch(fmt.Sprint(notes, err))
		if (advice != nil) != (c.want != "") {
			t.Fatalf("%v: notes %q, error %v", c, notes, err)
		}
		if advice == nil {
			continue
		}
		var classes []string
		if err := json.Unmarshal([]byte(advice[1]), &classes); err != nil {
			t.Fatal(err)
		}
		if next, _, err := describe(c.after, classes).Continue(previous); err != nil || !slices.Equal(next.Classes, strings.Fields(c.want)) {
			t.Errorf("%v: with %s the classes are %q, error %v", c, advice[1], next.Classes, err)
		}
	}
}
