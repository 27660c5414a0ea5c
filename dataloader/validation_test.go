package dataloader

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

// columnX returns column x of a dataset that was made from tableCSV.
func columnX(t *testing.T, part Dataset) []float32 {
	t.Helper()
	records, err := Open(t.Context(), openFile, part)
	if err != nil {
		t.Fatal(err)
	}
	all := records.Block(0, records.Records())
	if all.Rows != part.Records {
		t.Errorf("got %d records, want %d", all.Rows, part.Records)
	}
	var numbers []float32
	for r := range all.Rows {
		numbers = append(numbers, all.Features[2*r])
	}
	return numbers
}

func TestValidationSetComesFromTrainingSet(t *testing.T) {
	for name, d := range map[string]Description{
		"random":                         {Holdout: 0.2},
		"last":                           {Holdout: 0.2, HoldOut: "last"},
		"separate test set":              {Test: []File{writeFile(t, "exam.csv", tableCSV(40))}},
		"last, with a separate test set": {Test: []File{writeFile(t, "exam.csv", tableCSV(40))}, HoldOut: "last"},
	} {
		t.Run(name, func(t *testing.T) {
			d.Files, d.Label, d.Ignore, d.Normalize, d.Seed = []File{writeFile(t, "a.csv", tableCSV(1000))}, "y", []string{"note"}, "none", 3
			unsplit, err := Divide(t.Context(), openFile, d)
			if err != nil || unsplit.Validation != nil {
				t.Fatal(unsplit.Validation, err)
			}
			d.Validation = 0.1
			parts, err := Divide(t.Context(), openFile, d)
			if err != nil {
				t.Fatal(err)
			}
			trainValues, validationValues := columnX(t, parts.Train), columnX(t, *parts.Validation)
			if n := len(validationValues); n < 70 || n > 130 {
				t.Errorf("%d of 1000 records are in the validation set, want about 100", n)
			}
			if d.HoldOut == "last" && slices.Min(validationValues) != slices.Max(trainValues)+1 {
				t.Errorf("the validation set starts at %v, the training set ends at %v", slices.Min(validationValues), slices.Max(trainValues))
			}
			if !slices.Equal(columnX(t, unsplit.Test), columnX(t, parts.Test)) {
				t.Error("the test set changed")
			}
			combined := append(trainValues, validationValues...)
			slices.Sort(combined)
			if !slices.Equal(combined, columnX(t, unsplit.Train)) {
				t.Error("the training and validation sets do not add up to the original training set")
			}
		})
	}
}

func TestSelectionJSONOmitsUnusedValidation(t *testing.T) {
	train, _, err := Describe(t.Context(), openFile, Description{Files: []File{writeFile(t, "a.csv", tableCSV(100))}, Label: "y", Ignore: []string{"note"}, Holdout: 0.2})
	if err != nil {
		t.Fatal(err)
	}
	encoded, err := json.Marshal(train.Selection)
	if err != nil || string(encoded) != `{"seed":0,"holdout":0.2,"test":false}` {
		t.Errorf("got %s, %v; the cache keys of existing tables depend on this encoding", encoded, err)
	}
}

func TestInvalidValidationFractionIsRejected(t *testing.T) {
	for fraction, want := range map[float64]string{0.8: "the sum of 'validation' and 'holdout' must be below 1", 1e-9: "too few for 'validation"} {
		_, err := Divide(t.Context(), openFile, Description{
			Files: []File{writeFile(t, "a.csv", tableCSV(100))}, Label: "y", Ignore: []string{"note"}, Holdout: 0.2, Validation: fraction,
		})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("validation %v: %v, want %q", fraction, err, want)
		}
	}
}
