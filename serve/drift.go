package serve

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/drift"
	"github.com/weir-ml/weir/serve/measure"
)

// driftMonitor compares a model's recent inputs and outputs with their baselines. See package drift for the
// statistic. versionStats.mu guards it.
type driftMonitor struct {
	// windowStart is the start of the current window, and oldestStart that of the oldest one.
	windowStart, oldestStart time.Time
	// last and current hold one hour of records each, so that old records do not hide a recent change.
	last, current window
	// inputs, predictions and unknown are the columns that have a baseline; see drift.Outputs. numMeasured counts the
	// inputs with more than one bin for their values, and unmeasured names up to maxListed of the other inputs. bind sets
	// all these fields.
	inputs, predictions, unknown []monitoredColumn
	numMeasured                  int
	unmeasured                   []string
	isBound                      bool
	numBins                      int // the total over all monitored columns
}

// window has sums over the records of one hour.
type window struct {
	records uint64
	counts  []uint64 // the bins of all monitored columns, concatenated
}

// monitoredColumn connects an input or an output of the model with its baseline.
type monitoredColumn struct {
	*drift.Column
	index  int // among a record's numbers, its strings or its predictions, or among the model's categories
	offset int // the index of the column's first bin in window.counts
	// governedBy has the names whose drift settings apply to the column.
	governedBy []string
	// The remaining fields are for categorical inputs. examples has one value of each bin, since the baseline has only hashes.
	key      func(text string) (uint64, error)
	missing  uint64
	examples []example
}

// example is a sample value from a bin. If one value forms the majority of the bin, the example is that value
// (Boyer-Moore majority vote).
type example struct {
	key   uint64
	votes int
	text  []byte
}

func (e *example) add(key uint64, text string) {
	if e.votes == 0 {
		text = strings.TrimSpace(text)
		e.key = key
		e.text = append(e.text[:0], text[:min(len(text), maxExampleRunes*utf8.UTFMax)]...)
	}
	if key == e.key {
		e.votes++
	} else {
		e.votes--
	}
}

func (e example) String() string { return fmt.Sprintf("%.*q", maxExampleRunes, e.text) }

const (
	driftWindow = time.Hour
	// maxListed bounds the inputs that are listed as drifted or as not measured.
	maxListed = 10
	// maxExampleRunes bounds a quoted value.
	maxExampleRunes = 40
	// maxDriftRecords bounds the records sampled from one request, and therefore the time that the lock is held.
	maxDriftRecords = 1000
	// Once a window has ampleDriftRecords, further ones hardly change its shares, and a request gets only fewDriftRecords lookups.
	ampleDriftRecords, fewDriftRecords = 10_000, 32
)

// bind looks up the baseline of each input and output.
func (d *driftMonitor) bind(l *loadedModel) {
	if d.isBound {
		return
	}
	d.isBound = true
	columns := make(map[string]*drift.Column)
	if baseline := l.schema.Baseline; baseline != nil {
		for i := range baseline.Columns {
			columns[baseline.Columns[i].Name] = &baseline.Columns[i]
		}
	}
	signature := l.columns()
	for i, port := range signature.Inputs {
		input := monitoredColumn{Column: columns[port.Name], index: i, governedBy: []string{port.Name}}
		isNumber := i < signature.Numbers
		usable := input.Column != nil && input.Valid() && isNumber == (input.Category == "") && (isNumber || input.bindCategory(l))
		if usable && !input.SingleBin() && !input.IsCollapsed() {
			d.numMeasured++
		} else if len(d.unmeasured) < maxListed {
			d.unmeasured = append(d.unmeasured, port.Name)
		}
		if !usable {
			continue
		}
		if !isNumber {
			input.index -= signature.Numbers
		}
		d.inputs = append(d.inputs, d.allocate(input))
	}
	if l.outputBaseline != nil {
		d.bindOutputs(l)
	}
}

func (d *driftMonitor) bindOutputs(l *loadedModel) {
	width := max(len(l.schema.Classes), len(l.schema.Tasks), 1)
	for i := range min(len(l.outputBaseline.Predictions), width) {
		if c := &l.outputBaseline.Predictions[i]; c.Valid() {
			d.predictions = append(d.predictions, d.allocate(monitoredColumn{Column: c, index: i, governedBy: []string{drift.PredictionName}}))
		}
	}
	for i := range l.outputBaseline.Unknown {
		c := &l.outputBaseline.Unknown[i]
		if !c.Valid() || c.MissingBin() <= drift.UnknownBin {
			continue
		}
		columns := []string{c.Name}
		if categories, err := l.schema.ParseCategories(columns); err == nil && !l.isImported() {
			columns = model.Columns(categories)
		}
		d.unknown = append(d.unknown, d.allocate(monitoredColumn{Column: c, index: i, governedBy: columns}))
	}
}

// allocate assigns a column its bins in a window.
func (d *driftMonitor) allocate(c monitoredColumn) monitoredColumn {
	c.offset = d.numBins
	d.numBins += len(c.Counts)
	return c
}

// bindCategory prepares to compute keys as in training. It reports whether the baseline's category is usable.
func (c *monitoredColumn) bindCategory(l *loadedModel) bool {
	if l.isImported() {
		c.key = func(text string) (uint64, error) { return imported.CategoryKey(text), nil }
	} else {
		c.key = keyFunc(l.schema, c.Category)
		if c.key == nil {
			return false
		}
	}
	c.missing, _ = c.key("") // An empty string is always readable.
	c.examples = make([]example, len(c.Counts))
	return true
}

// keyFunc returns the function that computes the key of a category. It returns nil unless the category has one value per
// record.
func keyFunc(schema *model.Schema, category string) func(text string) (uint64, error) {
	categories, err := schema.ParseCategories([]string{category})
	if err != nil || categories[0].IsList() {
		return nil
	}
	keys, _ := model.BindCategories(categories, func(string) (int, error) { return 0, nil }) // Only the lookup can fail.
	keys.UseMarkers(schema.Markers(), schema.Quantities)
	var key [1]uint64
	return func(text string) (uint64, error) {
		if err := keys.Set(0, text); err != nil {
			return 0, err
		}
		return keys.Append(key[:0])[0], nil
	}
}

// bin returns the bin of the input's value in a record.
func (c *monitoredColumn) bin(r *measure.Record) int {
	if c.key == nil {
		return c.NumberBin(r.Numbers[c.index])
	}
	text := r.Strings[c.index][r.Index]
	key, err := c.key(text)
	if err != nil || key == c.missing {
		return c.MissingBin()
	}
	bin := c.KeyBin(key)
	c.examples[bin].add(key, text)
	return bin
}

// rotate discards the windows that are too old.
func (d *driftMonitor) rotate(now time.Time) {
	if age := now.Sub(d.windowStart); age > 2*driftWindow {
		d.last = window{}
		d.current = window{}
		d.oldestStart = now
		d.windowStart = now
	} else if age > driftWindow {
		d.last, d.current, d.oldestStart, d.windowStart = d.current, window{}, d.windowStart, d.windowStart.Add(driftWindow)
	}
}

// addRequest counts the records of a request. A large one is divided into ranges, and a random record stands for
// each. Together they count as at most maxDriftRecords. A fixed stride would see only some of the values of a periodic column.
func (d *driftMonitor) addRequest(l *loadedModel, now time.Time, records *model.Records, outputs []float32) {
	d.rotate(now)
	weight := min(records.Count, maxDriftRecords)
	numRanges := weight
	if d.current.records >= ampleDriftRecords {
		numRanges = min(weight, fewDriftRecords)
	}
	for i := range numRanges {
		start, end := i*records.Count/numRanges, (i+1)*records.Count/numRanges
		record := recordOf(records, outputs, start+rand.IntN(end-start))
		d.add(l, now, &record, uint64((i+1)*weight/numRanges-i*weight/numRanges))
	}
}

// add counts a record and its prediction the given number of times.
func (d *driftMonitor) add(l *loadedModel, now time.Time, r *measure.Record, times uint64) {
	d.bind(l)
	d.rotate(now)
	w := &d.current
	if w.records == 0 {
		w.counts = make([]uint64, d.numBins)
	}
	w.records += times
	for i := range d.inputs {
		in := &d.inputs[i]
		w.counts[in.offset+in.bin(r)] += times
	}
	for i := range d.predictions {
		if p := &d.predictions[i]; p.index < len(r.Outputs) {
			w.counts[p.offset+p.NumberBin(r.Outputs[p.index])] += times
		}
	}
}

// addUnknown counts the category values of the request that addRequest has just counted, with the same weight.
func (d *driftMonitor) addUnknown(numRecords int, u *protocol.Unknown) {
	sampled := func(n int) uint64 { return uint64(n * min(numRecords, maxDriftRecords) / numRecords) }
	for i := range d.unknown {
		c, values, unknown := &d.unknown[i], numRecords, 0
		if c.index < len(u.Totals) {
			values = u.Totals[c.index]
		}
		if c.index < len(u.ByCategory) {
			unknown = u.ByCategory[c.index]
		}
		d.current.counts[c.offset+drift.KnownBin] += sampled(values - unknown)
		d.current.counts[c.offset+drift.UnknownBin] += sampled(unknown)
	}
}

// driftReport is the part of a model's statistics that describes drift.
type driftReport struct {
	// DriftedInputs are in descending order of PSI.
	DriftedInputs []inputDrift `json:"drifted_inputs,omitempty"`
	// DriftedPrediction describes the class or label with the most drift, if any has drifted. PredictionDrift is its PSI.
	DriftedPrediction *inputDrift `json:"drifted_prediction,omitempty"`
	PredictionDrift   float64     `json:"prediction_drift,omitempty"`
	// MeasuredOutputs reports whether the predictions and the shares of unknown values have a baseline.
	MeasuredOutputs bool `json:"measured_outputs,omitempty"`
	// Records is the number of records of the last one to two hours that were compared.
	Records uint64 `json:"drift_records,omitempty"`
	// Since is when this process began to count those records. It is set if any input has a baseline.
	Since time.Time `json:"drift_since,omitzero"`
	// Measured is the number of inputs whose distribution is compared. Unmeasured lists others.
	Measured   int      `json:"measured_inputs,omitempty"`
	Unmeasured []string `json:"unmeasured_inputs,omitempty"`
}

type inputDrift struct {
	Input  string  `json:"input"`
	PSI    float64 `json:"psi"`
	Detail string  `json:"detail"`
}

// report compares the recent records with the baselines. settings may be nil.
func (d *driftMonitor) report(l *loadedModel, now time.Time, settings *weirv1.DriftSettings) driftReport {
	d.bind(l)
	d.rotate(now)
	report := driftReport{
		Records: d.last.records + d.current.records, Measured: d.numMeasured, Unmeasured: d.unmeasured, MeasuredOutputs: len(d.predictions) > 0,
	}
	if d.numBins > 0 {
		report.Since = d.oldestStart.UTC().Truncate(time.Second)
	}
	if report.Records < drift.MinRecords {
		return report
	}
	var inputs, predictions []inputDrift
	for c, r := range d.drifted(d.inputs, settings) {
		inputs = append(inputs, inputDrift{c.Name, roundPSI(r.PSI), c.describe(r)})
	}
	for c, r := range d.drifted(d.unknown, settings) {
		isListed := slices.ContainsFunc(inputs, func(known inputDrift) bool { return known.Input == c.Name })
		if !isListed && r.Bin == drift.UnknownBin && r.Share-r.TrainingShare > drift.MinUnknownGrowth {
			detail := fmt.Sprintf("%.0f%% of values unknown to the model, %.0f%% in training", 100*r.Share, 100*r.TrainingShare)
			inputs = append(inputs, inputDrift{c.Name, roundPSI(r.PSI), detail})
		}
	}
	for c, r := range d.drifted(d.predictions, settings) {
		predictions = append(predictions, inputDrift{drift.PredictionName, roundPSI(r.PSI), strings.TrimSpace(c.Name + " " + c.describe(r))})
	}
	byPSI := func(a, b inputDrift) int { return cmp.Compare(b.PSI, a.PSI) }
	slices.SortStableFunc(inputs, byPSI)
	report.DriftedInputs = inputs[:min(len(inputs), maxListed)]
	if len(predictions) > 0 {
		largest := slices.MinFunc(predictions, byPSI)
		report.DriftedPrediction = &largest
		report.PredictionDrift = largest.PSI
	}
	return report
}

// drifted yields the columns whose recent records differ from their baseline by at least their threshold.
func (d *driftMonitor) drifted(columns []monitoredColumn, settings *weirv1.DriftSettings) iter.Seq2[*monitoredColumn, drift.Result] {
	return func(yield func(*monitoredColumn, drift.Result) bool) {
		for i := range columns {
			c := &columns[i]
			counts := make([]uint64, len(c.Counts))
			for _, w := range []window{d.last, d.current} {
				for bin := 0; w.records > 0 && bin < len(counts); bin++ {
					counts[bin] += w.counts[c.offset+bin]
				}
			}
			if slices.Max(counts) == 0 { // All lists were empty.
				continue
			}
			if r := c.Compare(counts); r.Exceeds(c.threshold(settings)) && !yield(c, r) {
				return
			}
		}
	}
}

// threshold returns the lowest PSI at which the column counts as drifted. A cross uses the highest threshold of its
// columns.
func (c *monitoredColumn) threshold(settings *weirv1.DriftSettings) (psi float64) {
	for _, name := range c.governedBy {
		if slices.Contains(settings.GetMute(), name) {
			return math.Inf(1)
		}
		psi = max(psi, cmp.Or(settings.GetThresholds()[name], drift.Moderate))
	}
	return psi
}

// describe names the bin whose share has grown most.
func (c *monitoredColumn) describe(r drift.Result) string {
	var bin string
	switch {
	case r.Bin == c.MissingBin():
		bin = "missing"
	case c.SingleBin():
		bin = "present"
	case c.key != nil && r.Bin >= len(c.Keys) && c.OtherBins() > 1:
		bin = "a group of rare or new values such as " + c.examples[r.Bin].String()
	case c.key != nil && r.Bin == len(c.Keys):
		bin = "rare or new values such as " + c.examples[r.Bin].String()
	case c.key != nil && c.Category != c.Name:
		bin = "values like " + c.examples[r.Bin].String()
	case c.key != nil:
		bin = c.examples[r.Bin].String()
	case r.Bin == 0:
		bin = fmt.Sprintf("below %g", math.Nextafter32(c.Edges[0], math.MaxFloat32))
	case r.Bin == len(c.Edges):
		bin = fmt.Sprintf("above %g", c.Edges[r.Bin-1])
	case r.Bin == 1:
		bin = fmt.Sprintf("at most %g", c.Edges[1])
	default:
		bin = fmt.Sprintf("above %g up to %g", c.Edges[r.Bin-1], c.Edges[r.Bin])
	}
	return fmt.Sprintf("%s in %.0f%% of records, %.0f%% in training", bin, 100*r.Share, 100*r.TrainingShare)
}

// roundPSI caps a PSI at 100 and rounds it to three decimals for display.
func roundPSI(psi float64) float64 { return math.Round(min(psi, 100)*1000) / 1000 }
