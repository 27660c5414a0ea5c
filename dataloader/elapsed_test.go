package dataloader

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnx"
)

func describeElapsed(t *testing.T, name, content string, e edition.Edition, categories ...string) (Dataset, error) {
	t.Helper()
	train, _, err := Describe(t.Context(), openBytes([]byte(content)), Description{
		Files: []File{{Path: name}}, Label: "y", Predict: "number", Edition: e, Zone: "Asia/Tokyo", Categories: categories, Holdout: 0.5, HoldOut: "last",
	})
	return train, err
}

func TestElapsedKeepsSecondsInEveryFormat(t *testing.T) {
	var times []time.Time
	for i := range 10 {
		times = append(times, time.Unix(1_700_000_000+int64(i), 0).UTC())
	}
	for name, content := range map[string]string{
		"unix.csv":      csvOfTimes(times, func(ts time.Time) string { return fmt.Sprint(ts.Unix()) }),
		"local.csv":     csvOfTimes(times, func(ts time.Time) string { return ts.Add(9 * time.Hour).Format(time.DateTime) }),
		"rfc3339.jsonl": jsonOfTimes(t, times, func(ts time.Time) any { return ts }),
		"milli.parquet": parquetOfTimes(t, times, func(ts time.Time, y int64) milliseconds { return milliseconds{ts.UnixMilli(), y} }),
	} {
		for _, categories := range [][]string{{"elapsed(t)"}, {"hour(t)", "elapsed(t)"}, {"elapsed(t)", `each(t, ";")`}} {
			train, err := describeElapsed(t, name, content, edition.Newest, categories...)
			if err != nil {
				t.Fatal(err)
			}
			train.Schema = train.Schema.Unscaled()
			table, err := Open(t.Context(), openBytes([]byte(content)), train)
			if err != nil {
				t.Fatal(err)
			}
			if origin := train.Schema.Features[0].Origin; origin != 1_700_000_002+9*3600 || !slices.Equal(table.features, []float32{-2, -1, 0, 1, 2}) {
				t.Errorf("%s, %v: got %v from %d", name, categories, table.features, origin)
			}
		}
	}
}

func TestElapsedIsTheSameInTrainingAndPrediction(t *testing.T) {
	const content = "a,x,b,y\n2024-01-05,1,1700000000,1\n,2,1700000007,2\n2024-03-01,4,,3\n2024-03-02,1,1,x\n"
	records := model.Records{
		Count: 3, Features: []float32{1, 2, 4}, Columns: [][]string{{"1700000000", "1700000007", ""}, {"2024-01-05", "", "2024-03-01"}},
	}
	train, _, err := Describe(t.Context(), openBytes([]byte(content)), Description{
		Files: []File{{Path: "a.csv"}}, Label: "y", Predict: "number", Edition: edition.Newest, Categories: []string{"elapsed(b)", "elapsed(a)"}, BadRecords: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Reverse(train.Schema.Features) // A warm start can put them in any order.
	table, err := Open(t.Context(), openBytes([]byte(content)), train)
	if err != nil {
		t.Fatal(err)
	}
	m, err := model.New(model.Spec{}, train.Schema)
	if err != nil {
		t.Fatal(err)
	}
	bundle := &model.Bundle{Schema: train.Schema, Parameters: []float32{1, 10, 100, 0}}
	if bundle.Rows, err = m.NewRows(nil, nil); err != nil {
		t.Fatal(err)
	}
	predictor, err := model.NewPredictor(bundle, m)
	if err != nil {
		t.Fatal(err)
	}
	batch, want, got := table.Block(0, 3), make([]float32, 3), make([]float32, 3)
	if math.Abs(float64(batch.Features[0]+1)) > 1e-6 || batch.Features[3] != 0 {
		t.Errorf("want -1 for the earlier of two dates and 0 for a missing one, got %v", batch.Features)
	}
	batch.Table = make([]float32, len(table.Keys()))
	if err := m.Predict(model.NewWorkspace(), bundle.Parameters, batch, want); err != nil {
		t.Fatal(err)
	}
	if err := predictor.Predict(t.Context(), records, got, nil); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	if signature, _ := train.Schema.Signature(); len(signature.Inputs) != 3 || signature.Numbers != 1 {
		t.Errorf("requests need other inputs than the columns: %+v", signature)
	}
	if _, err := onnx.Write(bundle, m); err == nil || !strings.Contains(err.Error(), "elapsed()") {
		t.Errorf("the ONNX export yields %v", err)
	}
	_, err = model.New(model.Spec{Catalog: &model.CatalogSpec{By: "a"}, Factors: 2}, train.Schema)
	if err == nil || !strings.Contains(err.Error(), "elapsed()") {
		t.Errorf("a model with a catalog yields %v", err)
	}
}

func TestElapsedRejectsOtherUses(t *testing.T) {
	for want, categories := range map[string][]string{
		"feature cross": {"elapsed(t) * hour(t)"},
		"a list":        {"elapsed(each(t))"},
		"listed twice":  {"elapsed(t)", "elapsed(t, YMD)"},
	} {
		_, err := describeElapsed(t, "a.csv", "t,y\n2024-01-05,1\n2024-01-06,2\n", edition.Newest, categories...)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want an error with %q", categories, err, want)
		}
	}
}
