package workflow

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/weir-ml/weir/internal/test/edit"
)

const schemaFile = "workflow.schema.json"

func TestSchemaIsCurrent(t *testing.T) {
	want, err := Schema()
	if err != nil {
		t.Fatal(err)
	}
	if *rewrite {
		if err := os.WriteFile(schemaFile, want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(schemaFile)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s is out of date; run go generate ./workflow", schemaFile)
	}
}

func compiledSchema(t *testing.T) *jsonschema.Schema {
	t.Helper()
	text, err := Schema()
	if err != nil {
		t.Fatal(err)
	}
	document, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	compiler := jsonschema.NewCompiler()
	if err := compiler.AddResource(schemaFile, document); err != nil {
		t.Fatal(err)
	}
	return compiler.MustCompile(schemaFile)
}

// validate checks a spec against the JSON Schema only, as an editor does.
func validate(t *testing.T, schema *jsonschema.Schema, source string) error {
	t.Helper()
	text, err := yaml.YAMLToJSON([]byte(source))
	if err != nil {
		t.Fatal(err)
	}
	document, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return schema.Validate(document)
}

func TestEveryExampleIsValid(t *testing.T) {
	schema := compiledSchema(t)
	examples, err := filepath.Glob("../examples/*/*.yaml")
	if err != nil || len(examples) < 2 {
		t.Fatalf("examples: %v, %v", examples, err)
	}
	for _, path := range examples {
		if dir := filepath.Base(filepath.Dir(path)); dir == "drills" || dir == "queue" {
			continue // These are not workflows.
		}
		source, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		options := Options{Workflows: Gather(string(source), func(name string) (string, error) {
			text, err := os.ReadFile(filepath.Join(filepath.Dir(path), name))
			return string(text), err
		})}
		if _, err := Compile(path, string(source), options); err != nil && !strings.Contains(err.Error(), "has no default") {
			t.Errorf("%s is not valid:\n%v", path, err)
		}
		if err := validate(t, schema, string(source)); err != nil {
			t.Errorf("%s against the schema: %v", path, err)
		}
	}
}

// TestSchemaAndCompilerAgree changes one setting at a time. The schema and the compiler must agree on whether the
// result is valid.
func TestSchemaAndCompilerAgree(t *testing.T) {
	schema := compiledSchema(t)
	const spec = `
apiVersion: weir/v1
kind: Workflow
name: x
inputs: {data: {type: file, default: a.csv}, n: {type: integer, default: 2}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: 5, holdout: 0.5}}
  train:
    operator: train
    with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.001}, workers: "${inputs.n}", batch: 8}
    resources: {cpu: 1, memory: 64MiB}
  run: {operator: command, after: [train], with: {command: [sleep, 1, true]}}
`
	for _, test := range []struct {
		old, new string
		valid    bool
	}{
		{"", "", true},
		{"holdout: 0.5", "holdout: 1", false},
		{"holdout: 0.5", "holdout: half", false},
		{"holdout: 0.5", "holdout: '${inputs.n}'", false}, // Only the compiler knows the value of an input.
		{"label: 5", "lable: 5", false},
		{"label: 5, ", "", false},
		{"holdout: 0.5", "missing: mean", true},
		{"holdout: 0.5", "missing: 0", true},
		{"holdout: 0.5", "missing: {age: mean, income: 0}, missing_indicator: true", true},
		{"holdout: 0.5", "missing: '${inputs.n}'", true},
		{"holdout: 0.5", "missing: [mean]", false},
		{"batch: 8", "batch: 0", false},
		{"batch: 8", "batch: 1.5", false},
		{"batch: 8", "batch: '${steps.split.records}'", true},
		{`"${inputs.n}"`, `"${steps.split.records}"`, false},
		{"name: sgd", "name: adam", true},
		{"name: sgd", "name: adamax", false},
		{"rate: 0.001", "rate: 0", false},
		{"memory: 64MiB", "memory: 67108864", true},
		{"memory: 64MiB", "memory: []", false},
		{"[sleep, 1, true]", "[]", false},
		{"[sleep, 1, true]", "sleep", false},
		{"operator: command", "operator: comand", false},
		{"operator: command, ", "", false},
		{"run:", "Run_:", false},
		{"name: x", "name: X", false},
		{"name: x", "name: x\nseed: -1", false},
		{"name: x", "name: x\nseed: 18446744073709551615", true},
		{"type: integer", "type: int", false},
		{"weir/v1", "weir/v2", false},
	} {
		source := edit.First(spec, test.old, test.new)
		_, compileErr := Compile("spec.yaml", source, Options{})
		if (compileErr == nil) != test.valid {
			t.Errorf("%s instead of %s: valid is %v for Compile: %v", test.new, test.old, !test.valid, compileErr)
		}
		if test.old == "label: 5, " {
			continue // Only the compiler knows whether the split trains a model with a catalog, which needs no label.
		}
		if err := validate(t, schema, source); (err == nil) != test.valid && !strings.Contains(test.new, "inputs.n") && !strings.Contains(test.new, "steps.split.records") {
			t.Errorf("%s instead of %s: valid is %v for the schema: %v", test.new, test.old, !test.valid, err)
		}
	}
}
