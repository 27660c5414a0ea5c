package dataloader

import (
	"bytes"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/model"
)

type person struct {
	Age    *float64 `parquet:"age"`
	Income *int64   `parquet:"income,dict"`
	Height float32  `parquet:"height"`
	Y      string   `parquet:"y"`
}

// missingFiles returns the same records in formats that write missing values in different ways.
func missingFiles(t *testing.T) map[string][]byte {
	t.Helper()
	age, income := func(x float64) *float64 { return &x }, func(x int64) *int64 { return &x }
	nan := float32(math.NaN())
	var columns bytes.Buffer
	if err := parquet.Write(&columns, []person{
		{age(20), income(5), 1, "a"}, {nil, nil, nan, "b"}, {age(math.NaN()), income(7), 3, "a"}, {age(40), nil, 5, "b"}, {age(60), income(9), 7, "a"},
	}); err != nil {
		t.Fatal(err)
	}
	return map[string][]byte{
		"a.csv":     []byte("age,income,height,y\n20,5,1,a\n,,nan,b\nNaN,7,3,a\n40, ,5,b\n60,9,7,a\n"),
		"a.jsonl":   []byte(`{"age":20,"income":5,"height":1,"y":"a"}` + "\n" + `{"age":null,"height":"","y":"b"}` + "\n" + `{"income":7,"height":3,"y":"a"}` + "\n" + `{"age":40,"height":5,"y":"b"}` + "\n" + `{"age":60,"income":9,"height":7,"y":"a"}`),
		"a.parquet": columns.Bytes(),
	}
}

// The last record is the test set, so the means are over the first four.
func TestMissingNumbersAreImputed(t *testing.T) {
	for name, content := range missingFiles(t) {
		d := Description{
			Files: []File{{Path: name}}, Label: "y", HoldOut: "last", Holdout: 0.2, Normalize: "none",
			Missing: map[string]string{AllColumns: "mean", "income": "-1"}, MissingIndicator: true,
		}
		train, test, err := Describe(t.Context(), openBytes(content), d)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if want := []model.Feature{
			{Name: "age", Scale: 1, Missing: new(float32(30))},
			{Name: "age", Scale: 1, Indicator: true},
			{Name: "income", Scale: 1, Missing: new(float32(-1))},
			{Name: "income", Scale: 1, Indicator: true},
			{Name: "height", Scale: 1, Missing: new(float32(3))},
			{Name: "height", Scale: 1, Indicator: true},
		}; !reflect.DeepEqual(train.Schema.Features, want) {
			t.Errorf("%s: features %+v", name, train.Schema.Features)
		}
		for set, want := range map[*Dataset][]float32{
			&train: {20, 0, 5, 0, 1, 0, 30, 1, -1, 1, 3, 1, 30, 1, 7, 0, 3, 0, 40, 0, -1, 1, 5, 0},
			&test:  {60, 0, 9, 0, 7, 0},
		} {
			table, err := Open(t.Context(), openBytes(content), *set)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if !slices.Equal(table.features, want) {
				t.Errorf("%s: %v, want %v", name, table.features, want)
			}
		}
	}
}

// The mean and deviation are computed over the present values, and a missing value becomes the mean.
func TestMissingNumbersAreNormalized(t *testing.T) {
	for _, normalize := range []string{normalizeStandard, normalizeTogether} {
		d := Description{Files: []File{{Path: "a.csv"}}, Label: "y", Holdout: 0.2, HoldOut: "last", Normalize: normalize, Missing: map[string]string{"x": "mean"}}
		train, _, err := Describe(t.Context(), openBytes([]byte("x,y\n1,a\n,b\n3,a\n,b\n9,a\n")), d)
		if err != nil {
			t.Fatal(err)
		}
		if want := (model.Feature{Name: "x", Offset: 2, Scale: 1, Missing: new(float32(2))}); !reflect.DeepEqual(train.Schema.Features[0], want) {
			t.Errorf("%s: %+v, want %+v", normalize, train.Schema.Features[0], want)
		}
	}
}

func TestImputationErrors(t *testing.T) {
	for message, missing := range map[string]map[string]string{
		`a.csv:3: column x: the value is missing`:             nil,
		`a.csv:3: column z: the value is missing`:             {"x": "mean"},
		`a.csv:5: column x: "inf" is not a finite`:            {AllColumns: "0"},
		`a.csv has no numeric feature "xx" (did you me`:       {"xx": "mean"},
		`column "city" is categorical`:                        {"city": "mean"},
		`column x: "median" must be 'fail', 'mean' or a num`:  {"x": "median"},
		`column "empty" is missing in all 3 training records`: {AllColumns: "mean"},
	} {
		content := "x,z,empty,label\n1,1,,a\n,,,b\n3,1,,a\n4,1,,b\n"
		d := Description{Files: []File{{Path: "a.csv"}}, Label: "label", Holdout: 0.2, HoldOut: "last", Missing: missing}
		if missing["city"] != "" {
			content = strings.ReplaceAll(content, "empty", "city")
			d.Categories = []string{"city"}
		} else if missing["empty"] == "" && missing[AllColumns] != "mean" {
			d.Ignore = []string{"empty"}
		}
		if strings.Contains(message, "inf") {
			content = strings.Replace(content, "4,", "inf,", 1)
		}
		if _, _, err := Describe(t.Context(), openBytes([]byte(content)), d); err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("%v: error %v, want %q", missing, err, message)
		}
	}
}
