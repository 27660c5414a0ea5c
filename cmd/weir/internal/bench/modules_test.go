package bench

import (
	"encoding/json"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/client"
)

func TestOnlyModelsWithSelectedRowsHaveCases(t *testing.T) {
	for only, want := range map[string]string{
		"grpc/500":             "din/grpc/500 mmoe/grpc/500 bst/grpc/500 dlrm/grpc/500 plain/grpc/500",
		"resnet":               "resnet/json/1 resnet/json/32 resnet/grpc/1 resnet/grpc/32 resnet64/predict",
		"bst/predict/earlier":  "bst/predict",
		"a name that none has": "",
	} {
		options := quickOptions(only)
		options.Earlier = new(Release)
		var names []string
		for _, m := range moduleModels() {
			for _, c := range m.selectCases(options) {
				names = append(names, strings.TrimPrefix(c.name, "modules/"))
				if !c.withEarlier || c.withPeer == strings.HasSuffix(only, earlierSuffix) {
					t.Errorf("--only %q: wrong references in %+v", only, c)
				}
			}
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("--only %q: got %q, want %q", only, got, want)
		}
	}
}

func TestModuleWorkflowsAreValid(t *testing.T) {
	dir := t.TempDir()
	table, path := filepath.Join(dir, "table.csv"), filepath.Join(dir, "modules.yaml")
	if err := os.CopyFS(dir, moduleScripts); err != nil {
		t.Fatal(err)
	}
	for _, m := range slices.DeleteFunc(moduleModels(), moduleModel.isImported) {
		if err := m.writeTable(table, m.records(1, 100), m.labels...); err != nil {
			t.Fatal(err)
		}
		for _, workflow := range []string{m.trainWorkflow(table), m.predictWorkflow(table, table)} {
			if err := os.WriteFile(path, []byte(workflow), 0o600); err != nil {
				t.Fatal(err)
			}
			if _, err := client.Prepare(t.Context(), path, nil); err != nil {
				t.Errorf("%s: %v", m.name, err)
			}
		}
	}
}

func TestRankingRequestsHaveTheUserOnce(t *testing.T) {
	for _, m := range slices.DeleteFunc(moduleModels(), moduleModel.isImported) {
		records := m.sample()[:32]
		body, err := m.jsonRequest(records)
		if err != nil {
			t.Fatal(err)
		}
		var request struct {
			Context map[string]any
			Records []map[string]any
		}
		if err := json.Unmarshal(body, &request); err != nil {
			t.Fatal(err)
		}
		inputs := m.grpcRequest(records).GetInputs()
		for i, c := range m.columns {
			_, inContext := request.Context[c.name]
			_, inRecord := request.Records[31][c.name]
			if inContext != c.isUser || inRecord == c.isUser || (inputs[i].GetShape()[0] == 1) != c.isUser {
				t.Errorf("%s, %+v: in the context %t, in a record %t, shape %v", m.name, c, inContext, inRecord, inputs[i].GetShape())
			}
		}
	}
}

func TestScoresMustAgreeWithThePeers(t *testing.T) {
	expected := []float64{0.5, 100}
	if err := checkScores([]float64{0.500009, 100.0009}, expected); err != nil {
		t.Error(err)
	}
	for _, scores := range [][]float64{{0.50002, 100}, {0.5, 100.002}, {0.5, math.NaN()}, {0.5}} {
		if checkScores(scores, expected) == nil {
			t.Errorf("%v passes for %v", scores, expected)
		}
	}
}

func TestModuleRowsCompareTheSpeedsOfMedianRuns(t *testing.T) {
	b := &modulesBench{suite: newSuite(quickOptions(""))}
	b.addTimes("modules/din/grpc/32", "a peer", "request", 32, []float64{9, 1, 2}, []float64{8, 8, 8})
	check(t, b.rows, nil, 1)
	if row := b.rows[0]; row.Value != 16 || row.Ratio != 4 || *row.CPU != (CPUTimes{"request", 2, 8}) {
		t.Errorf("got %+v, want 16 records/s and the ratio 4", row)
	}
}

func TestModulesNamesItsMissingPackages(t *testing.T) {
	t.Setenv("WEIR_PYTHON", "false")
	if _, err := Modules(t.Context(), quickOptions("din"), io.Discard); err == nil || !strings.Contains(err.Error(), "pip install torch onnx onnxruntime") {
		t.Errorf("got %v, want the command that installs the packages", err)
	}
}
