package python_test

import (
	"encoding/json"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/test/python"
)

// For 400 random columns, Python and package dataloader infer the same types, values and missing values.
func TestPythonColumnTypesMatchDataloader(t *testing.T) {
	interpreter, markers, r := python.With(t, "pandas"), dataloader.Source{}.Markers(), rand.New(rand.NewPCG(3, 4))
	pools := [][]string{
		{"7", "-12", "0", "+3", " 5"},
		{"0.5", "1.10", "1e-07", ".25", "7"},
		{"007", "01234", "12"},
		{"true", "false"},
		{"Rome", "2024-01-05", "A7", "1-2"},
		append(markers.InNumbers(), "", " NA"),
	}
	const rows = 4
	columns, lines := make([][]string, 400), make([][]string, rows+1)
	for i := range columns {
		lines[0] = append(lines[0], "c"+strconv.Itoa(i))
		mix := [][]string{pools[r.IntN(len(pools))], pools[r.IntN(len(pools))], pools[len(pools)-1]}
		for row := range rows {
			pool := mix[r.IntN(len(mix))]
			text := pool[r.IntN(len(pool))]
			columns[i], lines[row+1] = append(columns[i], text), append(lines[row+1], text)
		}
	}
	directory, table := t.TempDir(), ""
	for _, line := range lines {
		table += strings.Join(line, ",") + "\n"
	}
	if err := os.WriteFile(filepath.Join(directory, "table.csv"), []byte(table), 0o600); err != nil {
		t.Fatal(err)
	}
	command := exec.CommandContext(t.Context(), interpreter, "testdata/columntypes.py", directory)
	command.Env, command.Stderr = append(command.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1"), t.Output()
	output, err := command.Output()
	var got [][]any
	if err != nil || json.Unmarshal(output, &got) != nil || len(got) != len(columns) {
		t.Fatalf("%v\n%.200s", err, output)
	}
	for i, column := range columns {
		field := dataloader.FieldOf("c", column)
		isBoolean := field.Storage == dataloader.StoreBoolean
		for row, text := range column {
			var want any = text
			switch {
			case markers.Missing(strings.TrimSpace(text), field.Quantity || isBoolean):
				want = nil
			case isBoolean:
				want = text == "true"
			case field.Quantity:
				want, _ = dataloader.Quantity(text, &markers)
			}
			if got[i][row] != want {
				t.Errorf("%q in %q: got %#v, want %#v", text, column, got[i][row], want)
			}
		}
	}
}
