package imported

import (
	_ "embed"
	"errors"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/test/python"
)

// withRecords returns a directory with a model file and verification records.
func withRecords(t *testing.T, file, records string) string {
	t.Helper()
	dir := t.TempDir()
	content, err := os.ReadFile(file)
	if err = errors.Join(err, os.WriteFile(filepath.Join(dir, filepath.Base(file)), content, 0o600),
		os.WriteFile(filepath.Join(dir, RecordsFile), []byte(records), 0o600)); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestLoadRefusesAModelThatDiffersFromItsRecords(t *testing.T) {
	// LightGBM predicts 0.880701 for this record.
	const inputs = `"inputs": [31337, null, null]`
	for name, c := range map[string]struct{ record, want string }{
		"both probabilities": {inputs + `, "prediction": [0.119299, 0.880701], "class": 1`, ""},
		"second probability": {inputs + `, "prediction": [0.880701]`, ""},
		"another prediction": {inputs + `, "prediction": [0.31337]`, `record 1, alone: output "probabilities" differs`},
		"largest difference": {
			inputs + `, "prediction": [0.8]}, {` + inputs + `, "prediction": [0.880701]}, {` + inputs + `, "prediction": [0.1]`,
			`record 3, alone: output "probabilities" differs from the library's prediction by 132%, the largest difference; 2 of 3 records`,
		},
		"another class":        {inputs + `, "prediction": [0.880701], "class": 0`, "record 1, alone: the predicted class"},
		"class out of range":   {inputs + `, "prediction": [0.880701], "class": 31337`, "record 1, alone: the predicted class"},
		"too many predictions": {inputs + `, "prediction": [0, 0, 1]`, "has 2 values"},
		"no prediction":        {inputs, "record 1: it has no prediction"},
		"too few inputs":       {`"inputs": [31337], "prediction": [1]`, `input "city" is absent`},
		"too many inputs":      {`"inputs": [1, 1, 1, 31337], "prediction": [1]`, "more values"},
		"wrong type":           {`"inputs": ["x31337", null, null], "prediction": [1]`, `input "age"`},
		"empty list":           {`"inputs": [[], null, null], "prediction": [1]`, `input "age"`},
		"not JSON":             {`31337`, "is invalid"},
	} {
		t.Run(name, func(t *testing.T) {
			found, err := Inspect(t.Context(), withRecords(t, lightGBMFile, `{"records": [{`+c.record+`}]}`), "")
			if err != nil {
				t.Fatal(err)
			}
			store, err := blob.Open(t.Context(), "mem://")
			if err != nil {
				t.Fatal(err)
			}
			_, err = Load(t.Context(), Config{Store: store}, register(t, store, found))
			wantVerification(t, err, c.want, "31337")
			wantVerification(t, found.Verify(t.Context()), c.want, "31337")
		})
	}
}

// wantVerification expects no error if want is empty, and otherwise a VerificationError that does not quote secret.
func wantVerification(t *testing.T, err error, want, secret string) {
	t.Helper()
	if want == "" && err == nil {
		return
	}
	if want == "" || !errors.As(err, new(*VerificationError)) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), secret) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestRecordsOfAMatrixInputAreFlatOrNested(t *testing.T) {
	found, err := Inspect(t.Context(), models+"scikit-forest.onnx", "")
	if err != nil {
		t.Fatal(err)
	}
	for inputs, isValid := range map[string]bool{"[1, null, true, 4]": true, "[[1, null, 1, 4]]": true, "[[1, 2, 3]]": false, "[[1, [2, 2], 3, 4]]": false} {
		records, err := parseRecords([]byte(`{"records": [{"prediction": [1], "inputs": `+inputs+`}]}`), found.Description.Signature, false)
		if (err == nil) != isValid {
			t.Fatalf("%s: got %v", inputs, err)
		}
		if isValid {
			if got, _ := floatsOf(records[0].inputs[0]); len(got) != 4 || !math.IsNaN(got[1]) || got[2] != 1 || got[3] != 4 {
				t.Errorf("%s: got %v", inputs, got)
			}
		}
	}
}

// saveFlawed saves a model with a flaw that appears only if a variable is set, as it is not at saving.
//
//go:embed testdata/save_flawed.py
var saveFlawed string

func TestPythonVerificationFindsFlawsOfTheServingProcess(t *testing.T) {
	interpreter, dir := python.With(t, "pandas", "joblib"), filepath.Join(t.TempDir(), "model")
	t.Setenv("WEIR_PYTHON", interpreter)
	save := exec.CommandContext(t.Context(), interpreter, "-B", "-c", saveFlawed, dir)
	save.Dir, save.Stderr = filepath.Join("..", "..", "python"), t.Output()
	if err := save.Run(); err != nil {
		t.Fatal(err)
	}
	found, err := Inspect(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := found.Description.Marshal(); err != nil || found.Description.Format != 10 || found.Description.Runtime != foreign.Sklearn {
		t.Errorf("got %+v, %v; earlier releases must reject the model", found.Description, err)
	}
	for flaw, want := range map[string]string{
		"strict": "", "raises": "record 1: the model fails", "batch": ", in a batch", "unseen": "beside a record with unseen values",
		"null": "beside a record with missing values", "one column": "beside a record with missing values",
	} {
		t.Run(flaw, func(t *testing.T) {
			t.Setenv("FLAW", flaw)
			m, err := found.Load(t.Context())
			wantVerification(t, err, want, "secret")
			if err == nil {
				_ = m.Close() // Only loading is tested.
			}
		})
	}
	t.Setenv("FLAW", "exits") // The error of a crash has the last output of the process.
	if _, err := found.Load(t.Context()); !errors.As(err, new(*EndedError)) || strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v, want a crash that quotes no record", err)
	}
}
