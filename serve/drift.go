package serve

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weir-ml/weir/internal/drift"
	"github.com/weir-ml/weir/internal/model/runtime"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/measure"
)

// driftMonitor compares a model's recent inputs and predictions with its training data. See package drift for the
// statistic. versionStats.mu guards it.
type driftMonitor struct {
	// windowStart is the start of the current window, and oldestStart that of the oldest one.
	windowStart, oldestStart time.Time
	// last and current hold one hour of records each, so that old records do not hide a recent change.
	last, current window
	// monitored are the inputs that have a baseline. numMeasured counts those with more than one bin for their values,
	// and unmeasured has the names of all other inputs. They are set by bind.
	monitored   []monitoredInput
	numMeasured int
	unmeasured  []string
	isBound     bool
	numBins     int // of all monitored inputs
}

// window has sums over the records of one hour.
type window struct {
	records uint64
	counts  []uint64  // the bins of all monitored inputs, concatenated
	outputs []float64 // class probabilities, or the standardized prediction of a regression model
}

// monitoredInput connects an input of the model with its baseline.
type monitoredInput struct {
	*drift.Column
	index  int // among a record's numbers, or among its strings
	offset int // of its first bin in window.counts
	// The remaining fields are for categories. examples has one value of each bin, since the baseline has only hashes.
	key      func(text string) (uint64, error)
	missing  uint64
	examples []example
}

// example is a value of a bin. If one value is the majority, it is that one (Boyer-Moore majority vote).
type example struct {
	key   uint64
	votes int
	text  []byte
}

func (e *example) add(key uint64, text string) {
	if e.votes == 0 {
		text = strings.TrimSpace(text)
		e.key, e.text = key, append(e.text[:0], text[:min(len(text), maxExampleRunes*utf8.UTFMax)]...)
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
	// lowestShare keeps the PSI of a class that never occurs finite.
	lowestShare = 1e-4
	// maxDeviations clips standardized predictions, so that one extreme prediction cannot move their mean.
	maxDeviations = 5
)

// bind looks up the baseline of each input.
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
		input := monitoredInput{Column: columns[port.Name], index: i, offset: d.numBins}
		isNumber := i < signature.Numbers
		usable := input.Column != nil && input.Valid() && isNumber == (input.Category == "") && (isNumber || input.bindCategory(l))
		if usable && !input.SingleBin() {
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
		d.monitored, d.numBins = append(d.monitored, input), d.numBins+len(input.Counts)
	}
}

// bindCategory prepares to compute keys as in training. It reports whether the baseline's category is usable.
func (in *monitoredInput) bindCategory(l *loadedModel) bool {
	if l.isImported() {
		in.key = func(text string) (uint64, error) { return runtime.CategoryKey(text), nil }
	} else if in.key = keyFunc(l.schema, in.Category); in.key == nil {
		return false
	}
	in.missing, _ = in.key("") // An empty string is always readable.
	in.examples = make([]example, len(in.Counts))
	return true
}

// keyFunc returns the function that computes the key of a category, or nil unless it has one value per record.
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
func (in *monitoredInput) bin(r *measure.Record) int {
	if in.key == nil {
		return in.NumberBin(r.Numbers[in.index])
	}
	text := r.Strings[in.index][r.Index]
	key, err := in.key(text)
	if err != nil || key == in.missing {
		return in.MissingBin()
	}
	bin := in.KeyBin(key)
	in.examples[bin].add(key, text)
	return bin
}

// rotate discards the windows that are too old.
func (d *driftMonitor) rotate(now time.Time) {
	if age := now.Sub(d.windowStart); age > 2*driftWindow {
		d.last, d.current, d.oldestStart, d.windowStart = window{}, window{}, now, now
	} else if age > driftWindow {
		d.last, d.current, d.oldestStart, d.windowStart = d.current, window{}, d.windowStart, d.windowStart.Add(driftWindow)
	}
}

// addRequest counts the records of a request. A large one is divided into maxDriftRecords ranges, and a random record of
// each is counted. A fixed stride would see only some of the values of a periodic column.
func (d *driftMonitor) addRequest(l *loadedModel, now time.Time, records *model.Records, outputs []float32) {
	numRanges := min(records.Count, maxDriftRecords)
	for i := range numRanges {
		start, end := i*records.Count/numRanges, (i+1)*records.Count/numRanges
		record := recordOf(records, outputs, start+rand.IntN(end-start))
		d.add(l, now, &record)
	}
}

// add counts a record and its prediction.
func (d *driftMonitor) add(l *loadedModel, now time.Time, r *measure.Record) {
	d.bind(l)
	d.rotate(now)
	w := &d.current
	if w.records == 0 {
		w.counts, w.outputs = make([]uint64, d.numBins), make([]float64, len(r.Outputs))
	}
	w.records++
	for i := range d.monitored {
		in := &d.monitored[i]
		w.counts[in.offset+in.bin(r)]++
	}
	if !l.schema.IsNumber() {
		for i, p := range r.Outputs {
			w.outputs[i] += float64(p)
		}
	} else if label := labelMoments(l.schema); label != nil {
		w.outputs[0] += max(-maxDeviations, min((float64(r.Outputs[0])-label.Mean)/label.Deviation, maxDeviations))
	}
}

// labelMoments returns the mean and deviation of a numeric label in the training data, or nil if they are unknown.
func labelMoments(schema *model.Schema) *drift.Moments {
	switch target := schema.Target; {
	case schema.Positives: // The scores of a catalog estimate no label.
	case schema.Baseline != nil:
		return schema.Baseline.Label
	case target.Scale != 1: // Earlier editions standardize the label, or leave it as it is.
		return &drift.Moments{Mean: float64(target.Offset), Deviation: 1 / float64(target.Scale)}
	}
	return nil
}

// driftReport is the part of a model's statistics that describes drift.
type driftReport struct {
	// DriftedInputs are in descending order of PSI.
	DriftedInputs   []inputDrift `json:"drifted_inputs,omitempty"`
	PredictionDrift float64      `json:"prediction_drift,omitempty"`
	// Records is the number of records of the last one to two hours that were compared.
	Records uint64 `json:"drift_records,omitempty"`
	// Since is when this process began to count them. It is set if any input has a baseline.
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

// report compares the recent records with the baseline.
func (d *driftMonitor) report(l *loadedModel, now time.Time) driftReport {
	d.bind(l)
	d.rotate(now)
	all := window{d.last.records + d.current.records, addSlices(d.last.counts, d.current.counts), addSlices(d.last.outputs, d.current.outputs)}
	report := driftReport{Records: all.records, Measured: d.numMeasured, Unmeasured: d.unmeasured}
	if len(d.monitored) > 0 {
		report.Since = d.oldestStart.UTC().Truncate(time.Second)
	}
	if all.records < drift.MinRecords {
		return report
	}
	var drifted []inputDrift
	for i := range d.monitored {
		in := &d.monitored[i]
		if result := in.Compare(all.counts[in.offset:][:len(in.Counts)]); result.Drifted() {
			drifted = append(drifted, inputDrift{in.Name, roundPSI(result.PSI), in.describe(result)})
		}
	}
	slices.SortStableFunc(drifted, func(a, b inputDrift) int { return cmp.Compare(b.PSI, a.PSI) })
	report.DriftedInputs = drifted[:min(len(drifted), maxListed)]
	if psi := predictionDrift(l, all); psi == psi { // A NaN prediction makes the sums NaN, which JSON cannot express.
		report.PredictionDrift = roundPSI(psi)
	}
	return report
}

// addSlices returns the element-wise sum of two slices, either of which may be empty.
func addSlices[T uint64 | float64](a, b []T) []T {
	sum := make([]T, max(len(a), len(b)))
	copy(sum, a)
	for i, x := range b {
		sum[i] += x
	}
	return sum
}

// describe names the bin whose share has grown most.
func (in *monitoredInput) describe(r drift.Result) string {
	var bin string
	switch {
	case r.Bin == in.MissingBin():
		bin = "missing"
	case in.SingleBin():
		bin = "present"
	case in.key != nil && r.Bin >= len(in.Keys) && in.OtherBins() > 1:
		bin = "a group of rare or new values such as " + in.examples[r.Bin].String()
	case in.key != nil && r.Bin == len(in.Keys):
		bin = "rare or new values such as " + in.examples[r.Bin].String()
	case in.key != nil && in.Category != in.Name:
		bin = "values like " + in.examples[r.Bin].String()
	case in.key != nil:
		bin = in.examples[r.Bin].String()
	case r.Bin == 0:
		bin = fmt.Sprintf("below %g", math.Nextafter32(in.Edges[0], math.MaxFloat32))
	case r.Bin == len(in.Edges):
		bin = fmt.Sprintf("above %g", in.Edges[r.Bin-1])
	case r.Bin == 1:
		bin = fmt.Sprintf("at most %g", in.Edges[1])
	default:
		bin = fmt.Sprintf("above %g up to %g", in.Edges[r.Bin-1], in.Edges[r.Bin])
	}
	return fmt.Sprintf("%s in %.0f%% of records, %.0f%% in training", bin, 100*r.Share, 100*r.TrainingShare)
}

// predictionDrift compares the mean prediction with the training labels, as a PSI. The spread is not compared, because
// predictions vary less than labels even without drift.
func predictionDrift(l *loadedModel, w window) float64 {
	if l.schema.Weight != "" {
		return 0 // Weights shift the predictions away from the labels.
	}
	records := float64(w.records)
	if l.schema.IsNumber() {
		shift := w.outputs[0] / records
		return shift * shift // the PSI of two normal distributions whose means are this many deviations apart
	}
	total := 0
	for _, n := range l.schema.ClassRecords {
		total += n
	}
	if len(l.schema.ClassRecords) != len(w.outputs) || total == 0 || l.isRanking {
		return 0
	}
	psi := 0.0
	for i, n := range l.schema.ClassRecords {
		p, q := max(w.outputs[i]/records, lowestShare), max(float64(n)/float64(total), lowestShare)
		psi += (p - q) * math.Log(p/q)
	}
	return psi
}

// roundPSI caps a PSI at 100 and rounds it to three decimals for display.
func roundPSI(psi float64) float64 { return math.Round(min(psi, 100)*1000) / 1000 }
