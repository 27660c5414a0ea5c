package operator

import (
	"context"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/formula"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// maxTotalsBytes limits the memory of unique() and distinct(), so that a table with billions of records produces an
// error rather than an OOM kill.
const maxTotalsBytes = 4 << 30

// Check implements the "check" operator, which validates a table against expectations.
var Check = define("check", runCheck)

func runCheck(ctx context.Context, step Step, config workflow.CheckConfig) (map[string]any, error) {
	preparation := dataloader.Preparation{ReadOptions: config.Read, Header: config.Header}
	if config.Like != nil {
		preparation.Verbatim = verbatim(config.Like.Schema)
	}
	files, err := step.resolve(ctx, config.Data, preparation)
	if err != nil {
		return nil, DataError(err)
	}
	var missingValues []string
	if config.Like != nil {
		missingValues = config.Like.Schema.MissingValues
	}
	source, err := step.newSource(files, config.Header, missingValues)
	if err != nil {
		return nil, Permanent(err)
	}
	i := &checker{source: source, open: step.files().Open, markers: source.Markers(), limit: min(maxTotalsBytes, int64(step.Spec.GetResources().GetMemoryBytes())/2)}
	i.edition, i.types = edition.Edition(step.Spec.GetEdition()), newColumnTypes(ctx, i.open, source)
	if err := i.addExpectations(config); err != nil {
		return nil, DataError(err)
	}
	for _, e := range i.expectations {
		e.notes = step.Notes
	}
	if err := i.read(ctx); err != nil {
		return nil, DataError(err)
	}
	failures := []string{}
	for _, e := range i.expectations {
		failure, err := i.failure(ctx, e)
		if err != nil {
			return nil, DataError(err)
		}
		if failure != "" {
			failures = append(failures, failure)
		}
	}
	shown := make([]string, len(failures))
	for n, failure := range failures {
		shown[n] = displayFailure(failure)
	}
	if len(failures) > 0 && config.Otherwise != "warn" {
		for _, failure := range shown {
			step.Logger.Error("expectation failed", "reason", failure)
		}
		return nil, Permanent(fmt.Errorf("expectations failed: %s", strings.Join(shown, "; ")))
	}
	for _, failure := range shown {
		step.Notes.Notef("expectation failed: %s", failure)
	}
	return map[string]any{"passed": len(failures) == 0, "failures": failures, "records": i.records}, nil
}

// failureWording maps the phrases of the "failures" output to the phrases that messages use. The output is covered by
// digests, so it cannot change.
var failureWording = []struct {
	stored *regexp.Regexp
	shown  string
}{
	{regexp.MustCompile(`(: \d+ of \d+ records) do not fit, the first is `), "$1 fail the check; the first is at "},
	{regexp.MustCompile(`, and was (\S+) with a deviation of (\S+) in the earlier data$`), ", but was $1 (standard deviation $2) in the reference data"},
	{regexp.MustCompile(`^(column .*) has no value$`), "$1 has only missing values"},
	{regexp.MustCompile(`: some are equal$`), ": found duplicate values"},
}

// displayFailure returns an entry of the "failures" output in the wording that users see.
func displayFailure(failure string) string {
	for _, w := range failureWording {
		failure = w.stored.ReplaceAllString(failure, w.shown)
	}
	return failure
}

// checker evaluates expectations in one pass over a table. It makes a second pass only to locate duplicates.
type checker struct {
	source       dataloader.Source
	open         dataloader.Opener
	markers      model.Markers
	edition      edition.Edition
	columns      columnList
	types        *columnTypes
	origins      []*formula.Origin // one per column; see row
	expectations []*expectation
	records      int
	limit        int64 // memory limit of the aggregates in bytes; 0 means none
}

// expectation is a formula that should be true, together with its violations.
type expectation struct {
	*boundFormula
	totals     *formula.Totals // nil for a per-record formula
	violations int             // number of violating records
	first      string          // location and values of the first violation
	// verdict describes what is wrong with the aggregate result, or returns "". If it is nil, the result must be true.
	verdict func(formula.Value) string
}

func (i *checker) add(text string) (*expectation, error) {
	f, err := i.columns.bind(i.edition, text)
	if err != nil {
		return nil, err
	}
	e := &expectation{boundFormula: f}
	if f.IsAggregate() {
		e.totals = f.NewTotals()
	}
	i.expectations = append(i.expectations, e)
	return e, nil
}

// addExpectations adds the configured formulas, and the drift checks against the reference data.
func (i *checker) addExpectations(config workflow.CheckConfig) error {
	for _, text := range config.Expect {
		if _, err := i.add(text); err != nil {
			return err
		}
	}
	if config.Like == nil {
		return nil
	}
	schema := config.Like.Schema
	categories, err := schema.ParseCategories(schema.Categories)
	if err != nil {
		return err
	}
	i.columns = append(i.columns, model.Columns(categories)...) // Reading them reports a missing column by name.
	for _, f := range schema.Numeric() {
		mean, deviation := float64(f.Offset), 1/float64(f.Scale)
		value := "column(" + strconv.Quote(f.Name) + ")"
		if f.Clip != nil { // The reference mean was computed from clipped values.
			value = fmt.Sprintf("min(max(%s, %.8e), %.8e)", value, f.Clip[0], f.Clip[1])
		}
		e, err := i.add("mean(" + value + ")")
		if err != nil {
			return err
		}
		e.verdict = func(now formula.Value) string {
			switch {
			case !now.Is:
				return fmt.Sprintf("column %s has no value", f.Name)
			case f.Offset == 0 && f.Scale == 1: // The reference data was not normalized, so its mean is unknown.
				return ""
			case math.Abs(now.Number-mean) > config.Drift*deviation:
				return fmt.Sprintf("the mean of %s is %.5g, and was %.5g with a deviation of %.5g in the earlier data", f.Name, now.Number, mean, deviation)
			}
			return ""
		}
	}
	return nil
}

func (i *checker) read(ctx context.Context) error {
	i.origins = make([]*formula.Origin, len(i.columns))
	for _, e := range i.expectations {
		for j, column := range e.Columns() {
			if column.Kind == formula.Text {
				i.origins[e.indices[j]] = i.types.origin(column.Name)
			}
		}
	}
	return i.source.Read(ctx, i.open, i.columns, func(record []string, at *dataloader.Place) error {
		i.records++
		r := row{record, i.origins, at.Wrong}
		for _, e := range i.expectations {
			switch v, err := e.observe(r, &i.markers); {
			case i.types.err != nil: // The table is unreadable, which is not a fault of this record.
				return i.types.err
			case err != nil:
				e.addViolation(err.Error())
			case v.Is && v.Number == 0:
				e.violations++
				if e.first == "" {
					e.first = e.describe(record, at)
				}
			}
		}
		if i.limit > 0 && i.records%(1<<20) == 0 {
			return i.checkMemory()
		}
		return nil
	})
}

// observe returns the formula's value for a record. For an aggregate formula, it adds the record to the totals instead.
func (e *expectation) observe(r row, markers *model.Markers) (formula.Value, error) {
	if e.totals == nil {
		return e.evaluate(r, markers)
	}
	if err := e.read(r, markers); err != nil {
		return formula.Value{}, err
	}
	return formula.Value{}, e.locate(r, e.totals.Add(e.fields))
}

func (e *expectation) addViolation(description string) {
	if e.violations++; e.first == "" {
		e.first = description
	}
}

// describe returns the location of a record and its values in the formula's columns.
func (e *expectation) describe(record []string, at *dataloader.Place) string {
	if len(e.indices) == 0 {
		return at.Later().String()
	}
	var values []string
	for i, column := range e.Columns() {
		values = append(values, fmt.Sprintf("%s is %s", column.Name, quoteField(record[e.indices[i]], column.Kind)))
	}
	return at.Where(e.indices[0]) + ": " + strings.Join(values, ", ")
}

func quoteField(text string, kind formula.Kind) string {
	if text == "" {
		return "missing"
	}
	if kind == formula.Number {
		return text
	}
	return fmt.Sprintf("%.80q", text)
}

func (i *checker) checkMemory() error {
	bytes := int64(0)
	for _, e := range i.expectations {
		if e.totals != nil {
			bytes += int64(e.totals.Bytes())
		}
	}
	if bytes > i.limit {
		return fmt.Errorf("after %d records, unique() and distinct() use %s of memory; set resources: {memory: %s} in this step, or remove those expectations", i.records, formatMemory(bytes), formatMemory(4*bytes))
	}
	return nil
}

// failure describes how the table violates an expectation, or returns "".
func (i *checker) failure(ctx context.Context, e *expectation) (string, error) {
	if e.violations > 0 {
		return fmt.Sprintf("%s: %d of %d records do not fit, the first is %s", e, e.violations, i.records, e.first), nil
	}
	if e.totals == nil {
		return "", nil
	}
	result := e.totals.Result()
	switch {
	case result.Err() != nil:
		return fmt.Sprintf("%s: %v", e, result.Err()), i.types.err
	case e.verdict != nil:
		return e.verdict(result), nil
	case result.True():
		return "", nil
	}
	if repeated := e.totals.DuplicateMatcher(); repeated != nil {
		return i.findDuplicate(ctx, e, repeated)
	}
	values := e.totals.Values()
	var is []string
	for i, name := range e.Names() {
		text := "missing"
		if values[i].Is {
			if text = strconv.FormatFloat(values[i].Number, 'g', 6, 64); values[i].Text != "" {
				text = strconv.Quote(values[i].Text)
			}
		}
		is = append(is, name+" is "+text)
	}
	return fmt.Sprintf("%s: %s", e, strings.Join(is, ", ")), nil
}

var errFound = errors.New("found")

// findDuplicate rereads the table up to the first pair of records that unique() found to be equal.
func (i *checker) findDuplicate(ctx context.Context, e *expectation, repeated func([]formula.Value) (uint64, bool)) (failure string, _ error) {
	seen := make(map[uint64]string)
	source := i.source
	source.Files = nil
	for _, f := range i.source.Files { // Drop the checksums: they were verified, and this pass stops early.
		source.Files = append(source.Files, dataloader.File{Path: f.Path, Labels: f.Labels, Options: f.Options})
	}
	err := source.Read(ctx, i.open, i.columns, func(record []string, at *dataloader.Place) error {
		if err := e.read(row{record, i.origins, at.Wrong}, &i.markers); err != nil {
			return nil
		}
		hash, is := repeated(e.fields)
		if !is {
			return nil
		}
		if before, known := seen[hash]; known {
			failure = fmt.Sprintf("%s: %s, as in %s", e, e.describe(record, at), before)
			return errFound
		}
		seen[hash] = at.Where(e.indices[0])
		return nil
	})
	if errors.Is(err, errFound) {
		return failure, nil
	}
	return fmt.Sprintf("%s: some are equal", e), err
}
