package registry

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/weir-ml/weir/workflow"
)

// writePassengersCSV writes a realistic table, with IDs, names, categories, missing numbers and an invalid line, and
// returns its path.
func writePassengersCSV(t *testing.T) string {
	t.Helper()
	var text strings.Builder
	text.WriteString("PassengerId,when,name,sex,age,fare,empty,decks,y\n")
	for i := range 400 {
		age := fmt.Sprint(i % 80)
		if i%5 == 0 {
			age = ""
		}
		if i == 100 {
			text.WriteString("a line from elsewhere\n")
		}
		fmt.Fprintf(&text, "%d,1912-04-%02d,\"Person %d, of Southampton\",%s,%s,%d.5,,%s,%d\n", i, 1+i/40, i, []string{"female", "male"}[i%2], age, i%7, []string{"A|B", "C", ""}[i%3], i%3)
	}
	path := filepath.Join(t.TempDir(), "passengers.csv")
	if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestInspectProposesASplit(t *testing.T) {
	path := writePassengersCSV(t)
	text, err := run(t, "data", "inspect", path, "-o", "json")
	if err != nil {
		t.Fatal(err)
	}
	var got struct {
		Records int
		Columns []struct {
			Name    string
			Missing int
		}
		Split map[string]any
	}
	if err := json.Unmarshal([]byte(text), &got); err != nil {
		t.Fatal(err)
	}
	want := map[string]any{
		"data": path, "label": "y", "holdout": 0.2, "hold_out": "last", "bad_records": 1., "missing": "mean", "missing_indicator": true, "ignore": []any{"PassengerId", "name", "empty"},
		"categories": []any{"month(when)", "weekday(when)", "elapsed(when)", "sex", "each(decks)"}, "normalize": "robust",
	}
	if got.Records != 400 || got.Columns[4].Missing != 80 || !reflect.DeepEqual(got.Split, want) {
		t.Errorf("%d records, %+v, split %v, want %v", got.Records, got.Columns, got.Split, want)
	}

	// The suggested step must form a valid workflow.
	if text, err = run(t, "data", "inspect", path, "--label", "fare"); err != nil {
		t.Fatal(err)
	}
	_, proposed, found := strings.Cut(text, "Suggested split step:\n")
	if _, err := workflow.Compile("proposed.yaml", "apiVersion: weir/v1\nkind: Workflow\nname: proposed\n"+proposed, workflow.Options{}); !found || err != nil {
		t.Errorf("%v in\n%s", err, text)
	}
}

func TestInspectErrors(t *testing.T) {
	path := writePassengersCSV(t)
	for _, c := range []struct{ args, message string }{
		{path + " --label z", `label column "z" not found (available: PassengerId, when`},
		{filepath.Dir(path) + "/*.x", "no such file"},
		{filepath.Dir(path) + "/passengers.txt", "no such file"},
	} {
		if _, err := run(t, append([]string{"data", "inspect"}, strings.Fields(c.args)...)...); err == nil || !strings.Contains(err.Error(), c.message) {
			t.Errorf("%s: error %v, want %q", c.args, err, c.message)
		}
	}
}
