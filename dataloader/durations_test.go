package dataloader

import (
	"maps"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

func TestModelKeepsTheUnitOfItsDurations(t *testing.T) {
	files := func(kind datatype.Type) []File {
		fields := []Field{tabular.JSONField("wait", &kind), FieldOf("y", []string{"0.5"})}
		return []File{writeFile(t, "a.parquet", string(encodeAll(t, "a.parquet", fields, [][]string{{"1", "0.5"}, {"2", "1.5"}, {"3", "2.5"}}, 10)))}
	}
	milliseconds, nanoseconds := datatype.Type{Kind: datatype.Duration, Decimals: 3}, datatype.Type{Kind: datatype.Duration, Decimals: 9}
	describe := func(train, test datatype.Type) (model.Schema, error) {
		d := Description{Edition: edition.Newest, Files: files(train), Test: files(test), Label: "y", Predict: "number"}
		d.Read.DuplicateFiles = KeepDuplicates
		data, _, err := Describe(t.Context(), openFile, d)
		return data.Schema, err
	}
	trained, err := describe(milliseconds, milliseconds)
	if err != nil || !maps.Equal(trained.Durations, map[string]string{"wait": "ms"}) {
		t.Fatalf("got the units %v, error %v", trained.Durations, err)
	}
	check := func(kind datatype.Type) error {
		return Source{Files: files(kind), Edition: edition.Newest}.RequireUnits(t.Context(), openFile, []string{"wait"}, trained.Durations)
	}
	if err := check(datatype.Type{Kind: datatype.Integer, Bits: 64}); err != nil {
		t.Errorf("plain integers: %v", err)
	}
	later, err := describe(nanoseconds, nanoseconds)
	if err != nil {
		t.Fatal(err)
	}
	_, _, warmStartErr := later.Continue(trained)
	_, testErr := describe(milliseconds, nanoseconds)
	for use, err := range map[string]error{"prediction": check(nanoseconds), "warm start": warmStartErr, "test set": testErr} {
		if err == nil || !strings.Contains(err.Error(), "its durations are in ns, but the training data has them in ms") {
			t.Errorf("%s: got %v", use, err)
		}
	}
}
