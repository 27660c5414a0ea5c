package client

import (
	"encoding/json"
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// inputReport collects the warnings and limitations found while resolving input files.
type inputReport struct {
	warnings []string
	// unread is set if the client has no access to some input, so that the run records no digests for it.
	unread bool
	// unsupported maps an input's absolute name to the reason why it cannot be read as a table.
	unsupported map[string]error
}

// tableSettings are the settings with which built-in operators name tables.
type tableSettings struct {
	Data, Test any
	Join       []tableSettings
}

// tablesOf returns the names of the tables that a step reads.
func tablesOf(step *weirv1.Step) (names []string) {
	if !workflow.TraitsOf(step.GetOperator()).ReadsTables {
		return nil
	}
	var settings tableSettings
	_ = json.Unmarshal([]byte(step.GetConfig()), &settings) // A reference in place of the list of joins leaves it empty.
	for _, s := range append(settings.Join, settings) {
		for _, setting := range []any{s.Data, s.Test} {
			if name, isString := setting.(string); isString {
				names = append(names, name)
			}
		}
	}
	return names
}

// checkTables rejects steps that would read an unsupported table.
func (f *inputReport) checkTables(steps []*weirv1.Step) error {
	for _, step := range steps {
		for _, name := range tablesOf(step) {
			if err := f.unsupported[name]; err != nil {
				return fmt.Errorf("step %s: %w", step.GetName(), err)
			}
		}
	}
	return nil
}
