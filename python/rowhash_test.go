package python_test

import (
	_ "embed"
	"encoding/json"
	"errors"
	"math"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
)

//go:embed testdata/embedding_rows.py
var rowsScript string

// A model that runs locally must compute the same embedding keys and initial rows as a training job.
func TestPythonEmbeddingRowsMatchTraining(t *testing.T) {
	interpreter := python.System(t)
	values := []string{"", "7", "7.0", "-7.50", ".5", "-.5", "-0", "-", ".", "1.", "01", "True", "false", "1.1.1", "Zürich", "Zu\u0308rich", " padded ", "a"}
	rng := rand.New(rand.NewPCG(1, 2))
	for length := range 80 { // XXH64 takes different code paths depending on the length.
		text := make([]byte, length)
		for i := range text {
			text[i] = byte('0' + rng.IntN(75))
		}
		values = append(values, string(text))
	}
	input, err := json.Marshal(values)
	if err != nil {
		t.Fatal(err)
	}
	command := exec.CommandContext(t.Context(), interpreter, "-c", rowsScript)
	command.Env = append(command.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	command.Stdin = strings.NewReader(string(input))
	out, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	var found [][3]json.RawMessage
	if err := json.Unmarshal(out, &found); err != nil || len(found) != len(values) {
		t.Fatalf("%v\n%s", err, out)
	}

	schema := model.Schema{Edition: edition.Newest, Categories: []string{"city"}, Classes: []string{"no", "yes"}}
	categories, err := schema.ParseCategories(schema.Categories)
	if err != nil {
		t.Fatal(err)
	}
	keys, err := model.BindCategories(categories, func(string) (int, error) { return 0, nil })
	if err != nil {
		t.Fatal(err)
	}
	m, err := model.New(model.Spec{Factors: 6}, schema)
	if err != nil {
		t.Fatal(err)
	}
	for i, text := range values {
		want, _, err := keys.Read(nil, []string{text})
		if err != nil {
			t.Fatal(err)
		}
		row := make([]float32, 7) // one weight and six factors
		m.InitializeRow(row, want[0], 1<<40|7)
		var key uint64
		var initial, normal []float32
		if err := json.Unmarshal(found[i][0], &key); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(json.Unmarshal(found[i][1], &initial), json.Unmarshal(found[i][2], &normal)); err != nil {
			t.Fatal(err)
		}
		kernel.Scale(0.05, initial)
		wantNormal := make([]float32, 41)
		random.Normal(wantNormal, random.Key{Seed: 1<<40 | 7, Purpose: random.Row, Stream: want[0]}, 2<<34)
		// Python computes in float64. Near the edge of the circle, the logarithm amplifies the rounding of float32.
		if !slices.EqualFunc(normal, wantNormal, func(a, b float32) bool { return math.Abs(float64(a-b)) < 1e-4 }) {
			t.Fatalf("%q: got the normal values %v, want %v", text, normal, wantNormal)
		}
		if key != want[0] || !slices.Equal(initial, row[1:]) {
			t.Fatalf("%q: got key %d and row %v, want key %d and row %v", text, key, initial, want[0], row[1:])
		}
	}
}
