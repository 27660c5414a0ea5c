package client

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow"
)

// inputReport collects the warnings and limitations found while resolving input files.
type inputReport struct {
	hashedEarly *atomic.Int64 // see hashFiles
	warnings    []string
	// hasUnreadable is set if the run lacks the digests of some files that its steps may read.
	hasUnreadable bool
	// listed has the inputs by absolute name.
	listed  map[string]listedInput
	partial []partialInput
}

// tableSettings are the settings with which built-in operators name tables.
type tableSettings struct {
	Data, Test any
	Join       []tableSettings
	Tables     map[string]string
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
	return append(names, slices.Sorted(maps.Values(settings.Tables))...)
}

// checkTables rejects steps that would read an unsupported table.
func (r *inputReport) checkTables(steps []*weirv1.Step) error {
	for _, step := range steps {
		for _, name := range tablesOf(step) {
			if err := cmp.Or(r.listed[name].err, r.listed[name].unsupported); err != nil {
				return fmt.Errorf("step %s: %w", step.GetName(), err)
			}
		}
	}
	return nil
}

// checkColumns verifies that the columns that a workflow names exist in its tables. Tables that cannot be read now are
// skipped; the step reports a more detailed error.
func checkColumns(ctx context.Context, w *workflow.Workflow, files []*weirv1.InputFile) error {
	var tables []string
	inputs := source.New(nil, files)
	err := w.CheckColumns(func(name string) []string {
		if len(source.Select(name, files)) == 0 {
			return nil
		}
		if records, err := inputs.Records(ctx, name, "label"); err != nil || len(records.Files) > 0 {
			return nil
		}
		table, err := inputs.Table(ctx, edition.Newest, dataloader.Preparation{}, name)
		if err != nil {
			return nil
		}
		profile, err := dataloader.Look{Records: 1}.InspectFiles(ctx, inputs.Open, table.Files[:1], nil)
		if err != nil {
			return nil
		}
		if !slices.Contains(tables, name) {
			tables = append(tables, name)
		}
		return profile.Names()
	})
	if err != nil {
		for _, name := range tables {
			err = inputs.ExplainTable(ctx, name, err)
		}
	}
	return err
}
