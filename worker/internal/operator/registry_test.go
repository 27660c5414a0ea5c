package operator

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

func TestDefinitionsAndImplementationsMatch(t *testing.T) {
	for _, op := range workflow.Operators() {
		if !op.Processless() && op.Gang[0].Role == weirv1.Role_ROLE_WORKER && !op.Trains && Lookup(op.Name) == nil {
			t.Errorf("operator %s has no implementation in this package", op.Name)
		}
	}
	for name := range registry {
		if workflow.OperatorNamed(name) == nil {
			t.Errorf("operator %s has no definition in workflow/internal/operator", name)
		}
	}
}
