package dataloader

import (
	"reflect"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

func TestBooleansAreNumbers(t *testing.T) {
	describe := func(name, content string, e edition.Edition, badRecords int) Description {
		return Description{Files: []File{writeFile(t, name, content)}, Label: "y", HoldOut: "last", Holdout: 0.25, Edition: e, BadRecords: badRecords}
	}
	want := load(t, describe("a.csv", "x,y\n1,a\n0,b\n0,a\n1,b\n", edition.Newest, 0))
	for name, content := range map[string]string{
		"a.csv":   "x,y\nTrue,a\nFALSE,b\n false ,a\n1,b\n",
		"a.jsonl": strings.ReplaceAll(`{"x":"True","y":"a"} {"x":false,"y":"b"} {"x":"false","y":"a"} {"x":true,"y":"b"}`, " ", "\n"),
	} {
		if got := load(t, describe(name, content, edition.Newest, 0)); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
	train, test, err := Describe(t.Context(), openFile, describe("a.csv", "x,y\n1,a\n0,b\nTrue,a\n0,a\n1,b\n", 2, 1))
	if err != nil || train.Records+test.Records != 4 {
		t.Errorf("edition 2 must still skip the record: got %d records, %v", train.Records+test.Records, err)
	}
	if x, err := Number("True"); x != 1 || err != nil {
		t.Errorf("Number(True) = %v, %v", x, err)
	}
}
