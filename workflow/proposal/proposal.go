// Package proposal proposes a workflow for a table: which columns are features, which are categorical, and which model
// to train.
//
// It is pure: the input is a dataloader.Profile, and the output is the settings or the YAML of a workflow. It uses a
// few simple heuristics and trains nothing, but adopts the winner of a Leaderboard. Each choice writes its reason into the
// workflow as a comment. Start with New.
package proposal

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow"
)

// holdout is the fraction of the records that forms the test set.
const holdout = 0.2

// Proposal is a proposed use of each column of a table, and a model to train on it.
type Proposal struct {
	// Data is the path or dataset name of the table, and Label the column to predict.
	Data, Label string
	// Ignore lists the unusable columns, and Categories the categorical features.
	Ignore, Categories []Decision
	// Order, if not empty, is a time column by which the records are sorted. The last records are then held out.
	Order string
	// Group, if not empty, is a column that identifies entities, each of which is held out as a whole.
	Group string
	// Read has the options with which the files were read.
	Read dataloader.ReadOptions
	// Header has the column names if the files have no header row. MissingValues are the default missing-value
	// markers that occur in them.
	Header, MissingValues []string
	// AllMarkers is the value of the split's missing_values, or nil for its default. markers holds the non-default
	// strings that recur in numeric features, and AllMarkers starts with those strings.
	AllMarkers, markers []string
	// BadRecords is an upper bound on the unreadable records among those that were profiled: a record with two invalid
	// values counts twice. Bad has examples of the errors.
	BadRecords int
	Bad        []string

	// Features is the number of numeric features, and Gaps the number of those that have missing values.
	Features, Gaps int
	Classes        int
	// ClassNames lists each class once if some values of the label differ only in case.
	ClassNames []string
	// Deviation is the standard deviation of the label for a regression, and 0 for a classification.
	Deviation float64
	// Numbered is set if the classes are more than two numbers, which might be quantities. Declared is set if they are
	// known to be classes.
	Numbered, Declared bool
	// Normalize is the value of the split's setting; empty for its default.
	Normalize   string
	numOutliers int // number of features that have an outlier
	// codeColumns are the categorical columns of numbers, which become features unless they are listed as categories.
	codeColumns []string
	// numberColumns are the numeric features, other than vectors.
	numberColumns []dataloader.Column
	// timeColumns are the columns of times.
	timeColumns []dataloader.Column
	// usesElapsed makes the elapsed time of each time column a feature. trend is a time column over which the label has a
	// trend.
	usesElapsed bool
	trend       string
	// canRefit is set if the edition and the user's settings allow a refit.
	canRefit bool
	// hasFixedColumns is set if the user's settings replace Ignore or Categories.
	hasFixedColumns bool
	// keepsCounters is set if row counters stay features, with a warning.
	keepsCounters bool
	// markedCodes are the columns whose NA is probably a value.
	markedCodes []string
	// Warnings describe issues with the columns that a user should review before trusting the model.
	Warnings []string

	// Ratings is set if users rate items, for which Training is a matrix factorization.
	Ratings bool
	// Retrieval is set instead of Label for positives-only data, on which a model with a catalog is trained.
	Retrieval *Retrieval

	Training Training
	// Leaderboard is the comparison that Training won, or nil if a heuristic chose it.
	Leaderboard *Leaderboard
	// WithoutTrees is the heuristic's choice if trees won the comparison. It allows scripts that override epochs to keep
	// working.
	WithoutTrees *Training
	Bar          Baseline
}

// Decision is an entry of the split's "ignore" or "categories", with its reason unless that is obvious.
type Decision struct{ What, Why string }

// New returns a proposal for the newest edition. If label is empty, it chooses the label column, or proposes retrieval.
func New(data string, profile *dataloader.Profile, label string) (*Proposal, error) {
	return Options{Label: label, AllowsRetrieval: true}.New(data, profile)
}

// Options are optional inputs of a proposal.
type Options struct {
	// Label is the column to predict; empty to choose one.
	Label string
	// AllowsRetrieval permits a proposal without a label, unless Label is set.
	AllowsRetrieval bool
	// Categorical lists columns that are categorical even if they look numeric.
	Categorical []string
	// Text lists columns that the caller keeps as raw text, and that the proposal must not use.
	Text []string
	// Roles lists the weight and group columns, which are not features.
	Roles []string
	// Class and Settings come from the Overrides that will be applied.
	Class    string
	Settings map[string]string

	keepsEntity   bool // An entity column stays a feature.
	keepsCounters bool // Row counters stay features.
}

// sets reports whether the name of a setting starts with one of the prefixes.
func (o Options) sets(prefixes ...string) bool {
	for name := range o.Settings {
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
			return true
		}
	}
	return false
}

// ignores reports whether the user's settings list a column under 'ignore'.
func (o Options) ignores(column string) bool {
	var ignored []string
	_ = json.Unmarshal([]byte(o.Settings["split.ignore"]), &ignored) // WorkflowFor reports an invalid value.
	return slices.Contains(ignored, column)
}

// New returns a proposal for the table at data, which has the given profile.
func (o Options) New(data string, profile *dataloader.Profile) (*Proposal, error) {
	profileCopy := *profile // Callers share profiles.
	profile, profileCopy.Columns = &profileCopy, slices.Clone(profile.Columns)
	profile.Columns = slices.DeleteFunc(profile.Columns, func(c dataloader.Column) bool { return slices.Contains(o.Text, c.Name) })
	for i := range profile.Columns {
		c := &profile.Columns[i]
		isDate := c.Type == dataloader.TypeTime || c.Type == dataloader.TypeDate // A date's parts generalize; its exact values do not.
		c.Categorical = (c.Categorical || slices.Contains(o.Categorical, c.Name)) && !isDate
	}
	if profile.Records == 0 {
		return nil, fmt.Errorf("%s: %s", data, explainNoRecords(profile))
	}
	if o.AllowsRetrieval && o.Label == "" {
		if p := proposeRetrieval(data, profile); p != nil {
			return p, nil
		}
	}
	labelIndex, err := labelColumn(profile.Columns, o.Label)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", data, err)
	}
	target := profile.Columns[labelIndex]
	if isMisread(profile) {
		return nil, fmt.Errorf("%s: %d of %d records cannot be read, too many to train a representative model: %s",
			data, profile.Unreadable, profile.Unreadable+profile.Records, profile.Errors[0])
	}
	if target.Without != "" {
		return nil, fmt.Errorf("%s: %s lacks the column %s, which other files have; all files must use the same column names in their header",
			data, target.Without, target.Name)
	}
	if target.Distinct < 2 {
		return nil, fmt.Errorf("%s: label column %s has %s in %d records, so there is nothing to predict; choose another with --label",
			data, target.Name, humanize.Amount(target.Distinct, "value"), profile.Records)
	}
	if target.Odd > 0 && target.Numbers == nil && !target.Categorical && target.Distinct >= dataloader.MinDistinctNumbers {
		return nil, fmt.Errorf("%s: label column %s looks numeric, but %s; choose another with --label", data, target.Name, OddValues(target, profile.Records))
	}
	p := &Proposal{Data: data, Label: target.Name, Classes: target.Distinct, Header: profile.Header, MissingValues: profile.MissingValues}
	// A model that the user specifies may not support elapsed times, and may give groups another meaning.
	hasOwnModel := o.sets("train.model", "train.catalog", "split.categories")
	p.usesElapsed = o.Class == "" && !hasOwnModel
	p.canRefit = !o.sets("split.follow", "train.catalog", "train.data", "train.model.command", "train.model.class")
	p.hasFixedColumns = o.sets("split.categories", "split.ignore")
	// A user's module may expect a fixed number of features.
	p.keepsCounters = o.keepsCounters || o.Class != "" || o.sets("split.ignore", "train.model.class")
	p.Normalize = "robust"
	p.proposeMarkers(o, profile, labelIndex)
	p.allowBadRecords(profile.Unreadable, profile.Errors...)
	emptyLabelError := "column " + target.Name + ": the label is empty"
	if p.MissingValues != nil {
		emptyLabelError += " or a missing-value marker; if that value is a class, set missing_values without it"
	}
	p.allowBadRecords(target.Missing, emptyLabelError)
	pair := findRatings(profile, labelIndex)
	p.Ratings = pair != nil
	if p.Ratings || isRegression(target, profile.Records) {
		p.Deviation = target.Numbers.Deviation
		p.allowBadRecords(target.Odd, target.FirstOdd)
		if target.Outlier != nil {
			p.Warnings = append(p.Warnings, workflow.OutlierWarning(oneLine(target.Name), *target.Outlier, true, p.Normalize))
		}
	} else if target.Numbers != nil && target.Distinct > 2 {
		const maxUsualClasses = 10
		p.Numbered, p.Declared = true, target.Categorical
		if !p.Declared && target.Distinct > maxUsualClasses {
			p.Warnings = append(p.Warnings, fmt.Sprintf("column %s: its %d numbers are treated as classes; "+
				"if they are quantities, set 'predict: number' in the split step, and use rmse in the deploy step's condition",
				oneLine(target.Name), target.Distinct))
		}
	} else if target.InOneCase != nil {
		target.Distinct = len(target.InOneCase)
		target.Frequent = target.InOneCase
		p.Classes = target.Distinct
		for _, class := range target.InOneCase {
			p.ClassNames = append(p.ClassNames, class.Value)
		}
	}
	if !p.Ratings && !o.sets("split.group") {
		entity, evidence := findEntity(profile, labelIndex, o.Roles)
		hasOwnSplit := o.sets("split.hold_out", "split.holdout_rows", "split.follow")
		p.useEntity(entity, evidence, !hasOwnModel && !hasOwnSplit && !o.keepsEntity)
	}
	leaks := p.newLeakTest(profile, target)
	var values valueCount
	var numeric []dataloader.Column
	for i, c := range profile.Columns {
		if i == labelIndex || slices.Contains(o.Roles, c.Name) || (p.Group != "" && c.Name == p.Group) {
			continue
		}
		if c.Foreign {
			p.Warnings = append(p.Warnings, fmt.Sprintf("column %s: ignored; it is missing from %s", oneLine(c.Name), oneLine(c.Without)))
			continue
		}
		c.Categorical = c.Categorical || slices.Contains(pair, i)
		if p.Ratings && isTime(c) {
			p.Ignore = append(p.Ignore, Decision{c.Name, "Matrix factorization uses only the user and the item."})
			continue
		}
		// R writes a missing value as NA. If the table also has another marker or real nulls, NA is probably a code.
		if c.MissingCodes > 0 && (c.MissingCodes < c.Missing || c.Categorical || profile.Format == "parquet") {
			p.markedCodes = append(p.markedCodes, c.Name)
		}
		ignored, features := len(p.Ignore), p.Features
		p.classify(c, profile.Records, &values)
		isNumeric := p.Features > features
		if isNumeric {
			numeric = append(numeric, c)
		}
		if len(p.Ignore) > ignored || o.ignores(c.Name) {
			continue
		}
		p.warnOfCounter(c, profile.Records)
		if warning := leaks.warning(c, isNumeric); warning != "" {
			p.Warnings = append(p.Warnings, warning)
		}
	}
	if p.Features == 0 && len(p.Categories) == 0 && len(o.Text) == 0 {
		if p.Group != "" { // The entity is the only possible feature.
			o.keepsEntity = true
			return o.New(data, profile)
		}
		if !p.keepsCounters { // A counter that is the only possible feature is probably the axis of a series.
			o.keepsCounters = true
			return o.New(data, profile)
		}
		var reasons []string
		for _, column := range p.Ignore[:min(len(p.Ignore), 3)] {
			reasons = append(reasons, "\n  "+column.What+": "+column.Why)
		}
		return nil, fmt.Errorf("%s: no usable feature columns besides the label %s%s", data, target.Name, strings.Join(reasons, ""))
	}
	p.Training = p.chooseTraining(profile.Records, p.effectiveRecords(target, profile.Records), values)
	if p.Ratings {
		p.Training = Shape{Records: float64(profile.Records) * (1 - holdout)}.Factorization()
		if areSparse(profile, pair) {
			p.Training.Why, p.Training.Factors = "A bias for each user and item, because they have too few ratings to learn factors.", 0
		}
	}
	p.Bar = constantBaseline
	p.warnOfRareClass(target, profile.Records)
	p.findTrend(target, numeric)
	return p, nil
}

// IsFile reports whether Data is a path rather than a dataset name such as clicks@3.
func (p *Proposal) IsFile() bool { return !strings.Contains(p.Data, "@") }

// isMisread reports whether a table has too many unreadable records to skip them. They then share a cause, such as lines whose
// empty fields were cut off, so the others are not a random sample.
func isMisread(profile *dataloader.Profile) bool {
	const few = 20
	return profile.Unreadable > profile.Records || (profile.Unreadable > few && 10*profile.Unreadable > profile.Records)
}

// explainNoRecords describes a table without any readable record.
func explainNoRecords(profile *dataloader.Profile) string {
	switch {
	case profile.Unreadable > 0:
		return fmt.Sprintf("none of its %s can be read: %s", humanize.Amount(profile.Unreadable, "record"), profile.Errors[0])
	case len(profile.Columns) == 0:
		return "no records"
	}
	return fmt.Sprintf("the header has %s (%s), but there are no records", humanize.Amount(len(profile.Columns), "column"), joinNames(profile.Columns))
}

// allowBadRecords lets the split skip more unreadable records, and keeps the first example of their errors.
func (p *Proposal) allowBadRecords(records int, examples ...string) {
	if records > 0 {
		p.BadRecords += records
		p.Bad = append(p.Bad, examples[0])
	}
}

// Settings returns the settings of the split step.
func (p *Proposal) Settings() map[string]any {
	settings := map[string]any{"data": p.Data, "label": p.Label, "holdout": holdout}
	if r := p.Retrieval; r != nil {
		delete(settings, "label")
		settings["positives"], settings["group"], settings["group_split"] = true, r.User, "within"
	}
	if p.Deviation > 0 {
		settings["predict"] = "number"
	}
	if p.Declared {
		settings["predict"] = "class"
	}
	if p.Features > 0 && p.Normalize != "" {
		settings["normalize"] = p.Normalize
	}
	if p.ClassNames != nil {
		settings["classes"] = p.ClassNames
	}
	if p.Group != "" {
		settings["group"] = p.Group
	}
	if p.Order != "" {
		settings["hold_out"] = "last"
	}
	if p.Features > 0 {
		settings["missing"] = "mean"
	}
	if p.AllMarkers != nil {
		settings["missing_values"] = p.AllMarkers
	}
	if p.Gaps > 0 {
		settings["missing_indicator"] = true
	}
	if p.BadRecords > 0 {
		settings["bad_records"] = p.BadRecords
	}
	if p.Header != nil {
		settings["header"] = p.Header
	}
	if p.Read != (dataloader.ReadOptions{}) {
		settings["read"] = p.Read
	}
	for name, decisions := range map[string][]Decision{"ignore": p.Ignore, "categories": p.Categories} {
		var values []string
		for _, d := range decisions {
			values = append(values, d.What)
		}
		if len(values) > 0 {
			settings[name] = values
		}
	}
	return settings
}

var notInNames = regexp.MustCompile(`[^a-z0-9]+`)

// NameOf converts the name of a directory or dataset to a valid workflow name.
func NameOf(text string) string {
	name := strings.Trim(notInNames.ReplaceAllString(strings.ToLower(text), "-"), "-")
	if name == "" {
		return "workflow"
	}
	return strings.TrimRight(name[:min(len(name), 63)], "-")
}
