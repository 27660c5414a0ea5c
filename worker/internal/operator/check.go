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
	"github.com/weir-ml/weir/internal/text/formula"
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
		preparation.Verbatim = verbatimColumns(config.Like.Schema)
		preparation.Lists = dataloader.ListColumns(config.Like.Schema.Edition, config.Like.Schema.Categories)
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
	source.NestedAsJSON = true
	if err != nil {
		return nil, Permanent(err)
	}
	c := &checker{
		source: source, open: step.files().Open, markers: source.Markers(), limit: min(maxTotalsBytes, int64(step.Spec.GetResources().GetMemoryBytes())/2),
	}
	c.types = newColumnTypes(ctx, c.open, source)
	if err := c.addExpectations(config); err != nil {
		return nil, DataError(err)
	}
	for _, e := range c.expectations {
		e.notes = step.Notes
	}
	if err := c.read(ctx); err != nil {
		return nil, DataError(err)
	}
	failures := []string{}
	for _, e := range c.expectations {
		failure, err := c.failure(ctx, e)
		if err != nil {
			return nil, DataError(err)
		}
		if failure != "" {
			failures = append(failures, failure)
		}
	}
	displayed := make([]string, len(failures))
	for n, failure := range failures {
		displayed[n] = displayFailure(failure)
	}
	if len(failures) > 0 && config.Otherwise != "warn" {
		for _, failure := range displayed {
			step.Logger.Error("expectation failed", "reason", failure)
		}
		return nil, Permanent(fmt.Errorf("expectations failed: %s", strings.Join(displayed, "; ")))
	}
	for _, failure := range displayed {
		step.Notes.Notef("expectation failed: %s", failure)
	}
	return map[string]any{"passed": len(failures) == 0, "failures": failures, "records": c.records}, nil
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
	totals         *formula.Totals // nil for a per-record formula
	violations     int             // number of violating records
	firstViolation string          // location and values of the first violation
	// describeProblem describes what is wrong with the aggregate result, or returns "". If it is nil, the result must
	// be true.
	describeProblem func(formula.Value) string
}

func (c *checker) add(text string) (*expectation, error) {
	f, err := c.columns.bind(text)
	if err != nil {
		return nil, err
	}
	e := &expectation{boundFormula: f}
	if f.IsAggregate() {
		e.totals = f.NewTotals()
	}
	c.expectations = append(c.expectations, e)
	return e, nil
}

// addExpectations adds the configured formulas, and the drift checks against the reference data.
func (c *checker) addExpectations(config workflow.CheckConfig) error {
	for _, text := range config.Expect {
		if _, err := c.add(text); err != nil {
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
	c.columns = append(c.columns, model.Columns(categories)...) // Reading them reports a missing column by name.
	for _, f := range schema.Numeric() {
		mean, deviation := float64(f.Offset), 1/float64(f.Scale)
		value := "column(" + strconv.Quote(f.Name) + ")"
		if f.Clip != nil { // The reference mean was computed from clipped values.
			value = fmt.Sprintf("min(max(%s, %.8e), %.8e)", value, f.Clip[0], f.Clip[1])
		}
		e, err := c.add("mean(" + value + ")")
		if err != nil {
			return err
		}
		e.describeProblem = func(now formula.Value) string {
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

func (c *checker) read(ctx context.Context) error {
	c.origins = make([]*formula.Origin, len(c.columns))
	for _, e := range c.expectations {
		for j, column := range e.Columns() {
			if column.Kind == formula.Text {
				c.origins[e.indices[j]] = c.types.origin(column.Name)
			}
		}
	}
	return c.source.Read(ctx, c.open, c.columns, func(record []string, location *dataloader.Place) error {
		c.records++
		r := row{record, c.origins, location.Wrong}
		for _, e := range c.expectations {
			switch v, err := e.observe(r, &c.markers); {
			case c.types.err != nil: // The table is unreadable, which is not a fault of this record.
				return c.types.err
			case err != nil:
				e.addViolation(err.Error())
			case v.Is && v.Number == 0:
				e.violations++
				if e.firstViolation == "" {
					e.firstViolation = e.describe(record, location)
				}
			}
		}
		if c.limit > 0 && c.records%(1<<20) == 0 {
			return c.checkMemory()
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
	e.violations++
	if e.firstViolation == "" {
		e.firstViolation = description
	}
}

// describe returns the location of a record and its values in the formula's columns.
func (e *expectation) describe(record []string, location *dataloader.Place) string {
	if len(e.indices) == 0 {
		return location.Later().String()
	}
	var values []string
	for i, column := range e.Columns() {
		values = append(values, fmt.Sprintf("%s is %s", column.Name, quoteField(record[e.indices[i]], column.Kind)))
	}
	return location.Where(e.indices[0]) + ": " + strings.Join(values, ", ")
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

func (c *checker) checkMemory() error {
	bytes := int64(0)
	for _, e := range c.expectations {
		if e.totals != nil {
			bytes += int64(e.totals.Bytes())
		}
	}
	if bytes > c.limit {
		return fmt.Errorf("after %d records, unique() and distinct() use %s of memory; set resources: {memory: %s} in this step, or remove those expectations",
			c.records, formatMemory(bytes), formatMemory(4*bytes))
	}
	return nil
}

// failure describes how the table violates an expectation, or returns "".
func (c *checker) failure(ctx context.Context, e *expectation) (string, error) {
	if e.violations > 0 {
		return fmt.Sprintf("%s: %d of %d records do not fit, the first is %s", e, e.violations, c.records, e.firstViolation), nil
	}
	if e.totals == nil {
		return "", nil
	}
	result := e.totals.Result()
	switch {
	case result.Err() != nil:
		return fmt.Sprintf("%s: %v", e, result.Err()), c.types.err
	case e.describeProblem != nil:
		return e.describeProblem(result), nil
	case result.True():
		return "", nil
	}
	if matchDuplicate := e.totals.DuplicateMatcher(); matchDuplicate != nil {
		return c.findDuplicate(ctx, e, matchDuplicate)
	}
	values := e.totals.Values()
	var ok []string
	for c, name := range e.Names() {
		text := "missing"
		if values[c].Is {
			text = strconv.FormatFloat(values[c].Number, 'g', 6, 64)
			if values[c].Text != "" {
				text = strconv.Quote(values[c].Text)
			}
		}
		ok = append(ok, name+" is "+text)
	}
	return fmt.Sprintf("%s: %s", e, strings.Join(ok, ", ")), nil
}

var errFound = errors.New("found")

// findDuplicate rereads the table up to the first pair of records that unique() found to be equal.
func (c *checker) findDuplicate(ctx context.Context, e *expectation, matchDuplicate func([]formula.Value) (uint64, bool)) (failure string, _ error) {
	seen := make(map[uint64]string)
	source := c.source
	source.Files = nil
	for _, f := range c.source.Files { // Drop the checksums: they were verified, and this pass stops early.
		source.Files = append(source.Files, dataloader.File{Path: f.Path, Labels: f.Labels, Options: f.Options})
	}
	err := source.Read(ctx, c.open, c.columns, func(record []string, location *dataloader.Place) error {
		if err := e.read(row{record, c.origins, location.Wrong}, &c.markers); err != nil {
			return nil
		}
		hash, ok := matchDuplicate(e.fields)
		if !ok {
			return nil
		}
		if previous, known := seen[hash]; known {
			failure = fmt.Sprintf("%s: %s, as in %s", e, e.describe(record, location), previous)
			return errFound
		}
		seen[hash] = location.Where(e.indices[0])
		return nil
	})
	if errors.Is(err, errFound) {
		return failure, nil
	}
	return fmt.Sprintf("%s: some are equal", e), err
}
