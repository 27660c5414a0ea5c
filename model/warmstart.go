package model

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
)

// A warm start initializes a training job from an earlier model. The new data is encoded as it was for that model:
// shared columns keep their position, offset and scale, and classes keep their order. The parameters therefore carry
// over unchanged, and both models make the same predictions before the first training step.

// History records what a model was trained on, across all warm starts.
type History struct {
	// Data holds the digests of the files. "digest:n" stands for the first n records of a file. Before edition 3, a job
	// with many files has one digest for all; see dataloader.Dataset.Contents.
	Data []string `json:"data,omitempty"`
	// Optimizer and RowOptimizer are the optimizers of the last job. Updates is the number of versions since their
	// state was reset.
	Optimizer    string `json:"optimizer,omitempty"`
	RowOptimizer string `json:"row_optimizer,omitempty"`
	Updates      uint64 `json:"updates,omitempty"`

	// The fields below exist since edition 3.

	// Steps and Epochs count over all jobs, and never restart. Checkpoints record each row's last use in Steps.
	Steps  uint64 `json:"steps,omitempty"`
	Epochs uint64 `json:"epochs,omitempty"`
	// Schedule identifies the learning rate schedules of the last job, unless they are constant. ScheduleSteps is how
	// far they have advanced.
	Schedule      string `json:"schedule,omitempty"`
	ScheduleSteps uint64 `json:"schedule_steps,omitempty"`
	// RestartsSchedule is set if the first job predates edition 3. Every job then starts its schedules at step 0.
	RestartsSchedule bool `json:"restarts_schedule,omitempty"`

	// Dropped holds, from edition 9, those digests in Data whose records a user has dropped instead.
	Dropped []string `json:"dropped,omitempty"`

	// UnownedRows is set, from edition 8, if the model has inherited embedding rows that do not record their category (E7).
	UnownedRows bool `json:"unowned_rows,omitempty"`
}

// Continue returns the schema for a warm start, on data of schema s, from a model with the earlier schema. notes are
// warnings about the differences.
func (s Schema) Continue(earlier Schema) (next Schema, notes []string, err error) {
	return s.join(earlier, false)
}

// ContinueProgram is Continue for a program's model. Only the program knows which parameters read an input, so every
// input of the earlier model must keep its position.
func (s Schema) ContinueProgram(earlier Schema) (next Schema, notes []string, err error) {
	return s.join(earlier, true)
}

func (s Schema) join(earlier Schema, isProgram bool) (next Schema, notes []string, err error) {
	if err := s.checkCompatible(earlier); err != nil {
		return s, nil, err
	}
	if err := CheckUnits(earlier.Durations, s.Durations); err != nil {
		return s, nil, fmt.Errorf("from: %w", err)
	}
	if err := s.checkIndexes(earlier); err != nil && s.Edition.Has(edition.CheckedIndexes) {
		return s, nil, err
	}
	next = s
	note := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }

	if s.canUpgrade(earlier) && !earlier.Edition.Has(encoding.MoreMarkers) {
		note("from: the earlier model uses edition %d and the new one uses edition %d; parameters and normalization carry "+
			"over, and files are now read by the new rules", earlier.Edition, s.Edition)
	}
	next.Instants = slices.Compact(slices.Sorted(slices.Values(slices.Concat(earlier.Instants, s.Instants))))
	next.Raw = earlier.Raw // The module keeps receiving what it was trained on.
	for i, c := range s.Raw {
		if c.Kind == KindJSON && earlier.Raw[i].Kind == KindRawText {
			note("column %s: the earlier model was trained on strings, so lists are joined with |; to receive lists, train a new model", c.Name)
		}
		if c.Kind == KindRawText && earlier.Raw[i].Kind == KindJSON {
			note("column %s: the earlier model was trained on lists or objects, but the data has none; "+
				"strings are parsed as JSON only in CSV files and request logs", c.Name)
		}
	}
	known, newFeatures, removed := joinFeatures(earlier.Features, s.Features, s.Edition)
	if isProgram {
		if len(removed) > 0 {
			return s, nil, errColumnsRemoved(removed, newFeatures)
		}
		// A new indicator would move the inputs after it.
		known = slices.DeleteFunc(known, func(f Feature) bool { return f.Indicator && indexOfFeature(earlier.Features, f) < 0 })
	}
	next.Features = slices.Concat(known, newFeatures)
	if len(newFeatures) > 0 && isProgram {
		note("new columns: %s; the program receives them after the earlier model's columns", featureNames(newFeatures))
	} else if len(newFeatures) > 0 {
		note("new columns: %s; their weights start at 0", featureNames(newFeatures))
	}
	if scaled := next.scaledSince(earlier); len(scaled) > 0 {
		note("columns that vary for the first time: %s; their scale comes from this job's data", featureNames(scaled))
	}
	if len(removed) > 0 {
		note("columns missing from the new data: %s; they are dropped from the model, as if they were always at their mean", featureNames(removed))
	}
	keptCategories, addedCategories, removedCategories, err := joinCategories(earlier, s)
	if err != nil {
		return s, nil, err
	}
	next.Categories = append(keptCategories, addedCategories...)
	next.Vocabulary = joinVocabularies(earlier, s)
	if len(addedCategories) > 0 && !isProgram { // The schema of a program omits the categories that it does not read.
		start := "their values start with zero weight"
		if added, _ := ParseCategories(addedCategories); slices.ContainsFunc(added, func(c Category) bool { return c.Shares != "" }) {
			start = "those with 'as' start with the rows that they share, which changes the predictions at once"
		}
		note("new categories: %s; %s", strings.Join(addedCategories, ", "), start)
	}
	if len(removedCategories) > 0 {
		note("categories missing from the new data: %s; they are dropped from the model", strings.Join(removedCategories, ", "))
	}
	if s.IsNumber() {
		next.Target, next.Tasks = earlier.Target, s.Tasks.Continue(earlier.Tasks)
		return next, notes, nil
	}
	var added []string
	next.Classes, next.Positive = slices.Clone(earlier.Classes), earlier.Positive
	next.ClassRecords = make([]int, len(earlier.Classes))
	next.ClassWeights = nil
	if s.ClassWeights != nil {
		next.ClassWeights = make([]float64, len(earlier.Classes)+len(s.Classes)) // truncated below
	}
	for i, class := range s.Classes {
		index := slices.IndexFunc(next.Classes, func(c string) bool { return PlainValue(c) == PlainValue(class) })
		if index < 0 {
			index, added = len(next.Classes), append(added, class)
			next.Classes = append(next.Classes, class)
			next.ClassRecords = append(next.ClassRecords, 0)
		}
		if i < len(s.ClassRecords) {
			next.ClassRecords[index] = s.ClassRecords[i]
		}
		if i < len(s.ClassWeights) {
			next.ClassWeights[index] = s.ClassWeights[i]
		}
	}
	if earlier.Positive == NeitherIsPositive {
		next.Positive = s.positiveAmong(next.Classes)
	}
	next.ClassWeights = next.ClassWeights[:min(len(next.ClassWeights), len(next.Classes))]
	advice, others := s.caseAdvice(earlier.Classes, added)
	if advice != "" && len(others) == 0 && len(earlier.Classes) == 2 {
		return s, nil, errors.New(advice)
	}
	if len(added) > 0 && len(earlier.Classes) == 2 {
		return s, nil, fmt.Errorf("the earlier model is a binary classifier for %s and %s, but the data also has %s; "+
			"a third class cannot be added, so train a new model",
			earlier.Classes[0], earlier.Classes[1], strings.Join(added, ", "))
	}
	if len(added) > 0 {
		note("new classes: %s; they start with the prior of the rarest existing class", strings.Join(added, ", "))
	}
	if advice != "" {
		note("%s", advice)
	}
	return next, notes, nil
}

// caseAdvice finds the added classes that differ from a known class only in case. It returns a setting that maps them to
// the known classes, or "" if there are no such classes. others holds the remaining added classes.
func (s Schema) caseAdvice(known, added []string) (advice string, others []string) {
	matches := make(map[string]int, len(known))
	for _, class := range known {
		matches[strings.ToLower(PlainValue(class))]++
	}
	var recased []string
	for _, class := range added {
		if matches[strings.ToLower(PlainValue(class))] == 1 {
			recased = append(recased, class)
		} else {
			others = append(others, class)
		}
	}
	if len(recased) == 0 || !s.Edition.Has(encoding.EqualValues) {
		return "", others
	}
	classes, _ := json.Marshal(slices.Concat(known, others)) // Strings always marshal.
	return fmt.Sprintf("label %s: the data has %s, which the earlier model spells with different capitalization; to keep the model's classes, "+
		"set 'classes: %s' in the split step", s.Label, strings.Join(recased, ", "), classes), others
}

func errColumnsRemoved(removed, added []Feature) error {
	problem := "the data lacks columns that the earlier model has: " + featureNames(removed)
	if len(added) > 0 {
		problem += " (new columns: " + featureNames(added) + ")"
	}
	return fmt.Errorf("%s; a custom model reads its inputs by position, so its weights would apply to the wrong columns; "+
		"add the missing columns to the data, or train a new model", problem)
}

func indexOfFeature(features []Feature, f Feature) int {
	return slices.IndexFunc(features, func(e Feature) bool { return e.Name == f.Name && e.Indicator == f.Indicator })
}

// canUpgrade reports whether a model of an earlier edition can continue under the edition of s. Later editions give
// categories and classes the keys and names that they have in edition 2. Edition 2 changed the keys and names of edition 1.
// edition.ListNotations changes only the keys of lists that earlier editions misread, whose rows are then learned again.
func (s Schema) canUpgrade(earlier Schema) bool {
	return earlier.Edition > edition.First && s.Edition > earlier.Edition
}

// joinVocabularies returns the union of both vocabularies for each column. It omits a column whose vocabulary is
// unknown in either schema or grows too large.
func joinVocabularies(earlier, now Schema) map[string][]string {
	all := make(map[string][]string)
	for _, s := range []Schema{earlier, now} {
		categories, err := s.ParseCategories(s.Categories)
		if err != nil {
			return nil
		}
		for _, column := range Columns(categories) {
			values, before := s.Vocabulary[column], all[column]
			if _, seen := all[column]; values == nil || (seen && before == nil) {
				all[column] = nil
				continue
			}
			joined := slices.Concat(before, values)
			slices.Sort(joined)
			all[column] = slices.Compact(joined)
			if len(all[column]) > MaxVocabulary {
				all[column] = nil
			}
		}
	}
	maps.DeleteFunc(all, func(_ string, values []string) bool { return values == nil })
	if len(all) == 0 {
		return nil
	}
	return all
}

// checkCompatible returns an error if a job on data of schema s cannot warm start from the earlier model.
func (s Schema) checkCompatible(earlier Schema) error {
	thresholds := func(s Schema) string {
		if s.Threshold == nil {
			return "none"
		}
		return fmt.Sprint(*s.Threshold)
	}
	switch {
	case earlier.Edition > max(s.Edition, edition.First):
		return fmt.Errorf("the earlier model uses Weir edition %d, but the dataset was prepared with edition %d; upgrade all nodes, and submit a new run",
			earlier.Edition, max(s.Edition, edition.First))
	case max(s.Edition, edition.First) != max(earlier.Edition, edition.First) && !s.canUpgrade(earlier):
		return fmt.Errorf("the earlier model uses Weir edition %d, but the dataset was prepared with edition %d, which parses values differently; "+
			"train a new model from scratch",
			max(earlier.Edition, edition.First), max(s.Edition, edition.First))
	case s.Tasks.String() != earlier.Tasks.String():
		return fmt.Errorf("the earlier model predicts %s, but the data has %s; set 'label' and 'predict' in the split step to match, in the same order",
			earlier.describeLabels(), s.describeLabels())
	case s.Label != earlier.Label:
		return fmt.Errorf("the earlier model predicts %q, but the data's label is %q", earlier.Label, s.Label)
	case !slices.EqualFunc(s.Raw, earlier.Raw, RawColumn.isReadableAs):
		return fmt.Errorf("the earlier model reads the raw columns %q, but the data has %q; use data with the same columns", earlier.RawNames(), s.RawNames())
	case s.IsNumber() != earlier.IsNumber():
		return errors.New("one model is a regression model and the other is a classifier; set 'predict' in the split step to match the earlier model")
	case thresholds(s) != thresholds(earlier):
		return fmt.Errorf("the earlier model has threshold %s, but the data has %s; set 'threshold' in the split step to match",
			thresholds(earlier), thresholds(s))
	case s.Zone != earlier.Zone && len(s.Categories) > 0:
		return fmt.Errorf("the earlier model uses the time zone %q, but the data uses %q; set 'zone' in the split step to match", earlier.Zone, s.Zone)
	}
	return nil
}

// joinFeatures returns the shared features with the earlier model's order and normalization, then the added and the
// removed ones. An indicator stays directly after its column.
func joinFeatures(earlier, current []Feature, e edition.Edition) (known, added, removed []Feature) {
	columns := func(features []Feature) (names []string, byName map[string][]Feature) {
		byName = make(map[string][]Feature)
		for _, f := range features {
			if !f.Indicator {
				names = append(names, f.Name)
			}
			byName[f.Name] = append(byName[f.Name], f)
		}
		return names, byName
	}
	before, old := columns(earlier)
	after, own := columns(current)
	for _, name := range before {
		current, exists := own[name]
		if !exists {
			removed = append(removed, old[name][0])
			continue
		}
		column := old[name]
		if !column[0].Optional() {
			column[0].Missing, column[0].KeepMissing = current[0].Missing, current[0].KeepMissing // The new data may have missing values.
		}
		if old, current := column[0].Clip, current[0].Clip; old != nil && current != nil { // The range may have grown.
			column[0].Clip = &[2]float32{min(old[0], current[0]), max(old[1], current[1])}
		} else if current != nil || !e.Has(edition.DeferredScales) {
			column[0].Clip = current
		}
		if column[0].Constant {
			column[0] = column[0].continueConstant(current[0])
		}
		if len(current) > len(column) {
			column = append(column, current[1])
		}
		known = append(known, column...)
	}
	for _, name := range after {
		if _, exists := old[name]; !exists {
			added = append(added, own[name]...)
		}
	}
	return known, added, removed
}

func featureNames(features []Feature) string {
	const maxListed = 10
	var names []string
	for _, f := range features {
		if !f.Indicator {
			names = append(names, f.Name)
		}
	}
	if omitted := len(names) - maxListed; omitted > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListed], ", "), omitted)
	}
	return strings.Join(names, ", ")
}

// joinCategories is joinFeatures for categories, which it compares by canonical form.
func joinCategories(earlier, current Schema) (known, added, removed []string, err error) {
	before, err := earlier.ParseCategories(earlier.Categories)
	if err != nil {
		return nil, nil, nil, err
	}
	after, err := current.ParseCategories(current.Categories)
	if err != nil {
		return nil, nil, nil, err
	}
	in := func(list []Category) func(c Category) bool {
		return func(c Category) bool {
			return slices.ContainsFunc(list, func(other Category) bool { return other.String() == c.String() })
		}
	}
	for i, c := range before {
		if in(after)(c) {
			known = append(known, earlier.Categories[i])
		} else {
			removed = append(removed, earlier.Categories[i])
		}
	}
	for i, c := range after {
		if !in(before)(c) {
			added = append(added, current.Categories[i])
		}
	}
	return known, added, removed, nil
}

// Heir maps the parameters of an earlier model onto a new one, for a warm start.
type Heir struct {
	model, source *Model
	// inputs and outputs map each index of the new model to that of the earlier model, or to -1. They are nil for the
	// identity mapping.
	inputs, outputs []int
}

// Inherit returns the mapping from the earlier model to m. The argument from is the earlier model's schema, and schema is
// m's schema, as returned by Schema.Continue.
func (m *Model) Inherit(schema Schema, earlier *Model, from Schema) (*Heir, error) {
	h := &Heir{model: m, source: earlier}
	if m.towers != nil || earlier.towers != nil {
		return h, h.checkTowers()
	}
	if m.isProgram() || earlier.isProgram() {
		return h, h.checkProgram(schema.Classes[min(len(from.Classes), len(schema.Classes)):])
	}
	if m.loss.link != earlier.loss.link {
		return nil, fmt.Errorf("the earlier model uses the %s loss, whose outputs have a different meaning than those of %s; "+
			"set model.loss to match, or train a new model", earlier.loss.Name, m.loss.Name)
	}
	if m.factors != earlier.factors {
		return nil, fmt.Errorf("the earlier model has %d factors, but the new model has %d; set model.factors to match", earlier.factors, m.factors)
	}
	h.inputs = make([]int, 0, m.inputs)
	_, isDense := m.layers[0].(*dense)
	for _, f := range schema.Features {
		index := indexOfFeature(from.Features, f)
		if isDense && index >= 0 && from.Features[index].Constant && !f.Constant {
			index = -1 // Its weights have never had a gradient, so they are still random.
		}
		h.inputs = append(h.inputs, index)
	}
	if m.inputs > m.features { // The factors of the categories follow the features in the input.
		for _, c := range schema.Categories {
			index := slices.Index(from.Categories, c)
			for factor := range m.factors {
				if index < 0 {
					h.inputs = append(h.inputs, -1)
				} else {
					h.inputs = append(h.inputs, earlier.features+index*m.factors+factor)
				}
			}
		}
	}
	for output := range m.outputs {
		if output >= earlier.outputs {
			output = -1 // New classes follow the existing ones.
		}
		h.outputs = append(h.outputs, output)
	}
	if isIdentity(h.inputs, earlier.inputs) {
		h.inputs = nil
	}
	if isIdentity(h.outputs, earlier.outputs) {
		h.outputs = nil
	}
	return h, h.check()
}

// isIdentity reports whether indices is 0, 1, ..., n-1.
func isIdentity(indices []int, n int) bool {
	for i, index := range indices {
		if index != i {
			return false
		}
	}
	return len(indices) == n
}

// checkProgram is like check for the case that at least one of the models is a program. A program's parameters are
// opaque, so the layouts must be equal. newClasses are the classes that the earlier model lacks.
func (h *Heir) checkProgram(newClasses []string) error {
	if !h.model.isProgram() || !h.source.isProgram() {
		return errors.New("one model is built in and the other is defined by custom code, so their parameters are incompatible; train a new model")
	}
	if difference := h.source.layout().Difference(h.model.layout()); difference != "" {
		if len(newClasses) > 0 {
			return fmt.Errorf("the data has the new class %q (%d new in total), but a module's outputs cannot grow: %s; remove the records of new classes, "+
				"or train a new model, with any future classes listed under 'classes' in the split step", newClasses[0], len(newClasses), difference)
		}
		return fmt.Errorf("the model code builds a different model than the earlier one: %s; use the same arguments and columns, or train a new model",
			difference)
	}
	for i, t := range h.model.tensors { // Values are inherited by position, and a pipeline orders its tensors by stage.
		if earlier := h.source.tensors[i].Name; t.Name != earlier {
			return fmt.Errorf("the earlier model stores %s where the new one has %s; use the same pipeline stages, or train a new model", earlier, t.Name)
		}
	}
	return nil
}

// check returns an error if the tensors of the two models are incompatible.
func (h *Heir) check() error {
	if len(h.model.tensors) != len(h.source.tensors) {
		return errors.New("the earlier model has different layers; set model.layers to match, or train a new model")
	}
	first, isDense := h.model.layers[0].(*dense)
	if h.inputs != nil && !isDense {
		return errors.New("the columns have changed and the earlier model's first layer is not dense, so its weights cannot be reused; train a new model")
	}
	for i, t := range h.model.tensors {
		old := h.source.tensors[i]
		want := slices.Clone(old.Shape)
		if h.inputs != nil && i == first.weight {
			want[0] = len(h.inputs)
		}
		if h.outputs != nil && h.isOutput(i) {
			want[len(want)-1] = len(h.outputs)
		}
		if t.Name != old.Name || !slices.Equal(t.Shape, want) {
			return fmt.Errorf("tensor %s of the earlier model has shape %v, but the new model has %s with shape %v; "+
				"set model.layers to match, or train a new model", old.Name, old.Shape, t.Name, t.Shape)
		}
	}
	return nil
}

func (h *Heir) isOutput(tensor int) bool {
	last := h.model.layers[len(h.model.layers)-1].(*dense)
	return tensor == last.weight || tensor == last.bias
}

// ReadParameters returns the model's initial parameters. A new input gets zero weights, and a new class gets the bias of the
// rarest existing class.
func (h *Heir) ReadParameters(earlier Reader) Reader {
	slot := h.ReadSlot(earlier)
	if h.outputs == nil {
		return slot
	}
	bias := h.model.tensors[h.model.layers[len(h.model.layers)-1].(*dense).bias]
	return func(dst []float32, first int) error {
		if err := slot(dst, first); err != nil {
			return err
		}
		known := make([]float32, h.source.outputs)
		if err := slot(known, bias.Offset); err != nil {
			return err
		}
		rarest := slices.Min(known)
		for i := max(first, bias.Offset+len(known)); i < min(first+len(dst), bias.Offset+bias.Size); i++ {
			dst[i-first] = rarest
		}
		return nil
	}
}

// ReadSlot maps one slot of per-parameter optimizer state. New parameters get 0.
func (h *Heir) ReadSlot(earlier Reader) Reader {
	if h.inputs == nil && h.outputs == nil {
		return func(dst []float32, first int) error {
			shared := min(len(dst), h.source.size-first) // Two programs may reserve different numbers of values.
			if shared <= 0 {
				return nil
			}
			return earlier(dst[:shared], first)
		}
	}
	first, _ := h.model.layers[0].(*dense)
	return h.model.readRuns(func(dst []float32, tensor, row, column int) (int, error) {
		dst = dst[:min(len(dst), h.model.tensors[tensor].columns()-column)]
		if h.inputs != nil && tensor == first.weight {
			row = h.inputs[row]
		}
		old := &h.source.tensors[tensor]
		if row < 0 || column >= old.columns() { // The input or the class is new.
			clear(dst)
			return len(dst), nil
		}
		dst = dst[:min(len(dst), old.columns()-column)]
		return len(dst), earlier(dst, old.Offset+row*old.columns()+column)
	})
}

// Parameters is ReadParameters for whole vectors in memory.
func (h *Heir) Parameters(dst, earlier []float32) { h.mapWhole(h.ReadParameters, dst, earlier) }

// Slot is ReadSlot for whole vectors in memory.
func (h *Heir) Slot(dst, earlier []float32) { h.mapWhole(h.ReadSlot, dst, earlier) }

func (h *Heir) mapWhole(mapping func(Reader) Reader, dst, earlier []float32) {
	h.model.checkLength("dst", len(dst), h.model.size)
	h.source.checkLength("earlier", len(earlier), h.source.size)
	read := mapping(ReaderOf(earlier))
	_ = read(dst, 0) // Reading from memory cannot fail.
}

// Row maps an embedding row to dst: one weight per output, then the factors. It also applies to a row's optimizer
// state.
func (h *Heir) Row(dst, earlier []float32) {
	clear(dst)
	if h.model.isProgram() || h.model.towers != nil {
		copy(dst, earlier)
		return
	}
	copy(dst, earlier[:h.source.outputs])
	copy(dst[h.model.outputs:], earlier[h.source.outputs:])
}
