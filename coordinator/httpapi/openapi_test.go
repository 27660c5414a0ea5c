package httpapi

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestRequiredFieldsExist(t *testing.T) {
	for rpc, names := range requiredFields {
		fields := route{rpc: rpc}.resolve().method.Input().Fields()
		for _, name := range names {
			if fields.ByTextName(name) == nil {
				t.Errorf("the request of %s has no field %s", rpc, name)
			}
		}
	}
}

// Code generators require that every reference resolves and every operation id is unique.
func TestOpenAPIDocumentIsConsistent(t *testing.T) {
	var document struct {
		Paths      map[string]map[string]struct{ OperationID string }
		Components struct {
			Schemas map[string]struct{ Description string }
		}
	}
	if err := json.Unmarshal(Document(), &document); err != nil {
		t.Fatal(err)
	}
	names := make(map[string]bool)
	operations := 0
	for path, methods := range document.Paths {
		for method, operation := range methods {
			operations++
			if operation.OperationID == "" || names[operation.OperationID] {
				t.Errorf("%s %s: operation id %q is empty or not unique", method, path, operation.OperationID)
			}
			names[operation.OperationID] = true
		}
	}
	if operations != len(routes)+len(endpointRoutes)+5 { // four file endpoints and the workflow schema
		t.Errorf("%d operations for %d routes", operations, len(routes))
	}
	const reference = `"#/components/schemas/`
	for rest := string(Document()); strings.Contains(rest, reference); {
		_, rest, _ = strings.Cut(rest, reference)
		name, _, _ := strings.Cut(rest, `"`)
		if _, known := document.Components.Schemas[name]; !known {
			t.Errorf("there is no schema %s", name)
		}
	}
	if got := document.Components.Schemas["Checkpoint"].Description; !strings.HasPrefix(got, "Checkpoint is a committed checkpoint") {
		t.Errorf("the comments are missing: %q", got)
	}
}
