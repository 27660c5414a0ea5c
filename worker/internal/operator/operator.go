// Package operator implements the built-in operators that run as a single function call, such as split, evaluate
// and export. The operators that train are in package worker, which also owns the session
// with the coordinator; this package sees only a [Step]. Start with [Run], and with compare.go for a short operator.
//
// Each operator registers itself from its own file:
//
//	var Count = define("count", runCount)
//
//	func runCount(ctx context.Context, step Step, config countConfig) (map[string]any, error)
//
// Package workflow declares its settings and outputs. An operator may be rerun after a failure and its outputs are
// cached, so it must be idempotent and deterministic.
//
// The training loop shares [OpenTable], [Scorer] and the functions that classify errors.
package operator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/cache"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/model"
)

// Step is the input of an operator.
type Step struct {
	// Spec holds the operator's settings as JSON (see package workflow), the seed and the input files.
	Spec  *weirv1.TaskSpec
	Store blob.Store
	// Files opens the files that Spec names. If it is nil, one is created from Store and Spec.
	Files  *source.Files
	Logger *slog.Logger
	// Cache holds decoded datasets. If it is nil, each process keeps its own copy in memory.
	Cache *cache.Folder
	// Blocks holds the decoded files of large datasets. If it is nil, every reader parses the files.
	Blocks *dataloader.BlockCache
	// Notes collects warnings for the user. If it is nil, they are discarded.
	Notes *Notes
	// Leader is needed only to follow a source, and to report progress.
	Leader Leader
	// Buckets decides where a table may be written; nil allows every URL.
	Buckets *bucket.Policy
	// Lease is needed only to write to a bucket.
	Lease Lease

	workers *workers // see withWorkers
}

// Lease is the task's right to publish the step's outputs.
type Lease interface {
	// ConfirmLease returns nil if the leader finds that the task is still current.
	ConfirmLease(ctx context.Context) error
}

// Operator runs a step in this process and returns its outputs, which must marshal to JSON. It wraps errors that a
// retry would repeat with Permanent.
type Operator func(ctx context.Context, step Step) (outputs map[string]any, err error)

// registry holds the operators by name. It is filled during package initialization and read-only afterward.
var registry = make(map[string]Operator)

// define registers and returns an operator. The operator decodes the step's settings into a Config, calls run, and
// prefixes any error with its name.
func define[Config any](name string, run func(context.Context, Step, Config) (map[string]any, error)) Operator {
	if registry[name] != nil {
		panic("operator " + name + " is defined twice")
	}
	registry[name] = func(ctx context.Context, step Step) (outputs map[string]any, err error) {
		config, err := decodeSettings[Config](step)
		if err == nil {
			outputs, err = run(ctx, step, config)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		return outputs, nil
	}
	return registry[name]
}

func decodeSettings[Config any](step Step) (config Config, err error) {
	if err := json.Unmarshal([]byte(step.Spec.GetConfig()), &config); err != nil {
		return config, Permanent(fmt.Errorf("settings: %w", err))
	}
	return config, nil
}

// Lookup returns the operator with the given name, or nil if this package has none.
func Lookup(name string) Operator { return registry[name] }

// Run expands the model and dataset references in the step's settings, calls op, logs its result, and adds the step's
// warnings to the outputs. It sets step.Notes.
func Run(ctx context.Context, op Operator, step Step) (map[string]any, error) {
	step.Notes = &Notes{logger: step.Logger}
	config, err := resolveSettings(ctx, step)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", step.Spec.GetOperator(), err)
	}
	step.Spec = proto.CloneOf(step.Spec)
	step.Spec.Config = config
	outputs, err := runAndPublish(ctx, op, step)
	if err == nil {
		logOutputs(step, outputs)
	}
	step.Notes.addTo(outputs)
	return outputs, err
}

// logOutputs logs the numbers and booleans among a step's outputs in one line, with six significant digits.
func logOutputs(step Step, outputs map[string]any) {
	var attrs []any
	for _, name := range slices.Sorted(maps.Keys(outputs)) {
		switch value := slog.AnyValue(outputs[name]); value.Kind() {
		case slog.KindBool, slog.KindInt64, slog.KindUint64:
			attrs = append(attrs, name, value)
		case slog.KindFloat64:
			rounded, _ := strconv.ParseFloat(strconv.FormatFloat(value.Float64(), 'g', 6, 64), 64) // A formatted number always parses.
			attrs = append(attrs, name, rounded)
		}
	}
	if len(attrs) > 0 {
		step.Logger.Info(step.Spec.GetOperator()+" finished", attrs...)
	}
}

// notesOutput is the name of the output that lists the warnings of a successful step.
const notesOutput = "notes"

// Notes collects the distinct warnings of a step. It is safe for concurrent use, and a nil *Notes discards them.
type Notes struct {
	logger   *slog.Logger
	mu       sync.Mutex // guards messages
	messages []string
}

// Notef adds and logs a warning, which should state the problem and the fix.
func (n *Notes) Notef(format string, args ...any) {
	if n == nil {
		return
	}
	text := fmt.Sprintf(format, args...)
	n.mu.Lock()
	defer n.mu.Unlock()
	if slices.Contains(n.messages, text) {
		return
	}
	n.messages = append(n.messages, text)
	n.logger.Warn(text)
}

// addTo adds the warnings to the outputs of a step.
func (n *Notes) addTo(outputs map[string]any) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.messages) > 0 && outputs != nil {
		outputs[notesOutput] = n.messages
	}
}

// files returns the resolver for the step's inputs: files submitted with the run, and outputs of other steps.
func (step Step) files() *source.Files {
	if step.Files != nil {
		return step.Files
	}
	return source.New(step.Store, step.Spec.GetFiles())
}

// resolve returns the data files that a name refers to (see source.Files.Table), or a copy of a dataset's records. It
// warns of anything skipped or inferred.
func (step Step) resolve(ctx context.Context, data string, p dataloader.Preparation) ([]dataloader.File, error) {
	table, err := step.resolveTable(ctx, data, p)
	return table.Files, err
}

// resolveTable is like resolve, and also returns the header of the files.
func (step Step) resolveTable(ctx context.Context, data string, p dataloader.Preparation) (source.Table, error) {
	if data == "" {
		return source.Table{}, errors.New("data: a file path is missing")
	}
	if isDataset(data) {
		var err error
		if data, err = step.storeDataset(ctx, data, p); err != nil {
			return source.Table{}, err
		}
	}
	table, err := step.files().Table(ctx, edition.Edition(step.Spec.GetEdition()), p, data)
	if err != nil {
		return source.Table{}, fmt.Errorf("data: %w", err)
	}
	for _, note := range table.Notes {
		step.Notes.Notef("%s", note)
	}
	return table, nil
}

// newSource is dataloader.NewSource with the rules of the run's edition.
func (step Step) newSource(files []dataloader.File, header, missingValues []string) (dataloader.Source, error) {
	source, err := dataloader.NewSource(files, header, missingValues)
	source.Edition = max(edition.Edition(step.Spec.GetEdition()), edition.First)
	return source, err
}

// verbatimColumns returns the columns whose numbers must keep their original spelling, because the model was
// trained on that spelling.
func verbatimColumns(schema model.Schema) []string {
	if schema.Edition.Has(encoding.SniffedFiles) {
		return schema.RawNames()
	}
	categories, _ := schema.ParseCategories(schema.Categories) // The model's own reader reports the error.
	if schema.IsNumber() {
		return model.Columns(categories)
	}
	return append(model.Columns(categories), schema.Label)
}
