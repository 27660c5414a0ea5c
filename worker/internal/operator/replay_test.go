package operator_test

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/worker/internal/operator"
)

type object = map[string]any

// importFixture runs operators as a worker does, on a table for the scikit-learn models in package onnx's test data.
type importFixture struct {
	*testing.T
	store blob.Store
	table string
}

func newImportFixture(t *testing.T) importFixture {
	t.Parallel()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	text.WriteString("id,d,c,b,a,kind,flag\n") // The models take a, b, c, d.
	for i := range 1500 {
		a, b := float64(i*7%41-20)/10, float64(i*i%23-11)/10
		kind := []string{"low", "mid", "high"}[int(min(max(a+1.5+float64(i%5-2)/10, 0), 2))]
		fmt.Fprintf(&text, "%04d,0.5,-0.25,%v,%v,%s,%t\n", i, b, a, kind, a+b*b > 0.7)
	}
	f := importFixture{t, store, filepath.Join(t.TempDir(), "table.csv")}
	if err := os.WriteFile(f.table, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	return f
}

func (f importFixture) try(name string, settings object) (object, error) {
	step := newStep(f, f.store, settings)
	step.Spec.Operator, step.Spec.Edition = name, uint32(edition.Newest)
	return operator.Run(f.Context(), operator.Lookup(name), step)
}

func (f importFixture) run(name string, settings object) object {
	f.Helper()
	outputs, err := f.try(name, settings)
	if err != nil {
		f.Fatal(err)
	}
	return outputs
}

// file returns a model file as the output of a command.
func (f importFixture) file(name string) string {
	file, err := cas.New(f.store).PutFile(f.Context(), "../../../model/onnx/testdata/"+name+".onnx")
	if err != nil {
		f.Fatal(err)
	}
	return source.PathOf(file)
}

func (f importFixture) register(name, label string, classes ...string) any {
	settings := object{"model": f.file(name), "name": "m", "columns": []string{"a", "b", "c", "d"}, "label": label, "classes": classes}
	return f.run("export", settings)["model"]
}

func (f importFixture) split(label string) object {
	ignore := slices.DeleteFunc([]string{"id", "kind", "flag"}, func(name string) bool { return name == label })
	return f.run("split", object{"data": f.table, "label": label, "ignore": ignore, "holdout": 0.3, "validation": 0.1})
}

// records runs a table operator and returns its CSV output, including the header.
func (f importFixture) records(name string, settings object) [][]string {
	f.Helper()
	settings["to"] = "out.csv"
	records, err := csv.NewReader(strings.NewReader(string(readObject(f.T, f.store, f.run(name, settings)["table"])))).ReadAll()
	if err != nil {
		f.Fatal(err)
	}
	return records
}

// asTable returns a dataset as a table setting receives it.
func asTable(dataset any) string {
	content, _ := json.Marshal(dataset) // A dataset always marshals.
	return string(content) + " "
}

// The model's classes are in another order than the split's, and its columns in another order than the table's.
func TestImportedMetricsAgreeWithPredictions(t *testing.T) {
	f := newImportFixture(t)
	m, test := f.register("scikit-softmax", "kind", "low", "mid", "high"), f.split("kind")["test"]
	for _, data := range [][2]any{{test, asTable(test)}, {f.table, f.table}} {
		records := f.records("predict", object{"data": data[1], "model": m, "columns": []string{"kind"}})
		header, n, correct, loss := records[0], float64(len(records)-1), 0.0, 0.0
		for _, r := range records[1:] {
			if r[0] == r[1] {
				correct++
			}
			p, _ := strconv.ParseFloat(r[slices.Index(header, "probability_"+r[0])], 64)
			loss -= math.Log(p)
		}
		got := f.run("evaluate", object{"data": data[0], "model": m})
		// The tolerance covers float32 logarithms.
		if got["records"] != int(n) || got["accuracy"] != correct/n || math.Abs(got["log_loss"].(float64)-loss/n) > 1e-6 || correct < 0.85*n {
			t.Errorf("got %v, but the %v predictions have accuracy %v and log loss %v", got, n, correct/n, loss/n)
		}
	}
}

func TestImportedModelIsComparedWithANativeOne(t *testing.T) {
	f := newImportFixture(t)
	sets := f.split("flag")
	train := sets["train"].(dataloader.Dataset)
	m, params := fit(t, model.Spec{}, train, 1, 1e-3, 0)
	native := model.Trained{Checkpoint: commitModel(t, f.store, m, params), Digest: m.Digest(params), Schema: train.Schema}
	imported := f.register("scikit-forest", "") // It has the classes 0 and 1, and no label.
	for _, data := range []any{sets["test"], f.table} {
		forward := f.run("compare", object{"data": data, "model": imported, "against": native, "confidence": 0.95})
		backward := f.run("compare", object{"data": data, "model": native, "against": imported, "confidence": 0.95})
		if forward["better"] != true || backward["better"] != false || forward["score"] != backward["score_against"] || forward["low"] != -backward["high"].(float64) {
			t.Errorf("imported against native: %v; native against imported: %v", forward, backward)
		}
	}
	copied := f.run("export", object{"model": imported, "name": "copy"})["model"].(model.Exported)
	if same := f.run("compare", object{"data": sets["test"], "model": copied, "against": imported, "confidence": 0.95}); same["difference"] != 0.0 {
		t.Errorf("a copy against its original: %v", same)
	}
}

func TestAmbiguousImportedModelsAreRefused(t *testing.T) {
	f := newImportFixture(t)
	test := f.split("kind")["test"]
	for _, c := range []struct {
		model, data any
		want        string
	}{
		{f.file("scikit-softmax"), test, "its columns have no names; specify 'columns'"},
		{f.file("scikit-columns"), f.split("flag")["test"], "the data has none of the model's columns"},
		{f.register("scikit-softmax", ""), test, `the label has the value "high", but the model's classes are a, b, c`},
		{f.register("scikit-softmax", "kind"), f.table, "specify 'classes'"},
		{f.register("scikit-softmax", ""), f.table, "does not name its label"},
		{f.register("scikit-forest", "flag"), test, "predicts column flag, but the label of the data is kind"},
		{f.register("scikit-linear", ""), test, "the model predicts a number"},
	} {
		if _, err := f.try("evaluate", object{"data": c.data, "model": c.model}); !operator.IsPermanent(err) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want a permanent error with %q", err, c.want)
		}
	}
}

func TestSetsOfASplitAreTables(t *testing.T) {
	f := newImportFixture(t)
	sets := f.split("kind")
	var lines []string
	for _, name := range []string{"train", "validation", "test"} {
		records := f.records("transform", object{"data": asTable(sets[name])})
		if want := fmt.Sprintf(`"records":%d}`, len(records)-1); !strings.Contains(asTable(sets[name]), want) {
			t.Errorf("%s has %d records, but it is described as %.300s", name, len(records)-1, asTable(sets[name]))
		}
		for _, record := range records[1:] {
			lines = append(lines, strings.Join(record, ","))
		}
	}
	slices.Sort(lines)
	content, err := os.ReadFile(f.table)
	if err != nil || !slices.Equal(lines, strings.Fields(string(content))[1:]) {
		t.Errorf("the sets do not add up to the table as it is written (%v)", err)
	}
	if _, err := f.try("transform", object{"data": asTable(sets["test"]), "header": []string{"x"}, "to": "out.csv"}); !operator.IsPermanent(err) {
		t.Errorf("a header for a dataset: got %v, want a permanent error", err)
	}
}

func TestTransformKeepsTheFormatOfASet(t *testing.T) {
	f := newImportFixture(t)
	for format, want := range map[string]string{"tsv": "table.csv", "jsonl": "table.jsonl", "parquet": "table.parquet"} {
		path := filepath.Join(t.TempDir(), "data."+format)
		content := readObject(t, f.store, f.run("transform", object{"data": f.table, "to": "data." + format})["table"])
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		f := f
		f.table = path
		table := f.run("transform", object{"data": asTable(f.split("kind")["test"]), "to": "auto"})["table"]
		if got := asTable(table); !strings.Contains(got, `"`+want+`"`) {
			t.Errorf("%s: got %s, want %s", format, got, want)
		}
	}
}

func TestModelFileTreatsZeroAsMissingLikeItsVersion(t *testing.T) {
	f := newImportFixture(t)
	stored, err := cas.New(f.store).PutFile(t.Context(), "../../../model/forest/xgboost/testdata/model.json")
	if err != nil {
		t.Fatal(err)
	}
	file := source.PathOf(stored)
	version := f.run("export", object{"model": file, "name": "m", "zero_as_missing": true})["model"].(model.Exported)
	d, err := foreign.Read(t.Context(), f.store, version.Prefix)
	if err != nil {
		t.Fatal(err)
	}
	var names, zeros []string
	for _, input := range d.Signature.Inputs {
		names, zeros = append(names, input.Name), append(zeros, "0")
	}
	if err := os.WriteFile(f.table, []byte(strings.Join(names, ",")+"\n"+strings.Join(zeros, ",")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	want := f.records("predict", object{"data": f.table, "model": version})
	for _, isMissing := range []bool{true, false} {
		got := f.records("predict", object{"data": f.table, "model": file, "zero_as_missing": isMissing})
		if slices.Equal(got[1], want[1]) != isMissing {
			t.Errorf("zero_as_missing %t: got %v; the version predicts %v", isMissing, got[1], want[1])
		}
	}
	for _, name := range []string{"evaluate", "compare", "predict", "decision_threshold", "export"} {
		_, err := f.try(name, object{"data": f.table, "model": version, "name": "m", "zero_as_missing": true})
		if !operator.IsPermanent(err) || !strings.Contains(err.Error(), "applies only to a model file") {
			t.Errorf("%s of a registered model: %v", name, err)
		}
	}
}
