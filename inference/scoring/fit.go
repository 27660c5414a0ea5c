package scoring

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
)

const (
	// minLostShare is the smallest increase of the squared error that is a degradation, as a share of the error of a
	// constant prediction. Two good models may differ by a large factor without any consequence.
	minLostShare = 0.1
	// minErrorFactor is the factor by which the squared error of a regression must grow as well, because it is unbounded
	// and varies more between two fits.
	minErrorFactor = 2
	// extremeShare is the share of a regression's records that a comparison leaves out.
	extremeShare = 0.02
)

// Fit holds a model's errors on a sample of a dataset. The sample depends only on the dataset.
type Fit struct {
	isNumber bool
	labels   []float64 // by record: a number, or the index of a class
	errors   []float64 // by record: the squared error, summed over the probabilities of a classifier
}

// MeasureFit scores a sample of data with a model that predicts one label.
func MeasureFit(ctx context.Context, p *model.Predictor, data dataloader.Dataset, open dataloader.Opener) (*Fit, error) {
	m, schema := Native(p), p.Bundle.Schema
	s, err := scoreSample(ctx, m, data.Source(), open, data.Records, schema.Label)
	if err != nil {
		return nil, err
	}
	fit, width := &Fit{isNumber: schema.IsNumber()}, m.Info().Width()
	for record, text := range s.labels {
		if label, ok := parseLabel(schema, strings.TrimSpace(text)); ok {
			fit.add(label, s.values[record*width:][:width])
		}
	}
	return fit, nil
}

// parseLabel returns the number or the class index of a label.
func parseLabel(schema model.Schema, text string) (label float64, ok bool) {
	if schema.IsNumber() || schema.Threshold != nil {
		number, err := dataloader.Quantity(model.BooleanAsInteger(text), new(schema.Markers()))
		if err != nil || schema.IsNumber() {
			return number, err == nil
		}
		below, above := model.ThresholdClasses(*schema.Threshold)
		text = above
		if float32(number) < *schema.Threshold {
			text = below
		}
	}
	class := slices.Index(schema.Classes, text)
	if class < 0 {
		value := model.PlainValue(text)
		class = slices.IndexFunc(schema.Classes, func(name string) bool { return strings.EqualFold(model.PlainValue(name), value) })
	}
	return float64(class), class >= 0
}

func (f *Fit) add(label float64, prediction []float64) {
	sum := 0.0
	for class, difference := range prediction {
		if f.isNumber {
			difference -= label
		} else if class == int(label) {
			difference--
		}
		sum += float64(difference * difference)
	}
	if math.IsNaN(sum) {
		sum = math.Inf(1)
	}
	f.labels = append(f.labels, label)
	f.errors = append(f.errors, sum)
}

// Degradation compares the errors of two models on the same records.
type Degradation struct {
	Metric        string
	Before, After float64
	Records       int
}

// DegradationFrom reports whether f is much worse than the fit of another model to the same dataset.
func (f *Fit) DegradationFrom(before *Fit) (d Degradation, found bool) {
	records := before.ordinaryRecords()
	if len(records) == 0 || len(f.labels) != len(before.labels) {
		return d, false
	}
	d = Degradation{Metric: "Brier score", Before: meanAt(before.errors, records), After: meanAt(f.errors, records), Records: len(records)}
	found = d.After-d.Before > minLostShare*max(d.Before, before.constantError(records))
	if f.isNumber {
		found = found && d.After > minErrorFactor*d.Before
		d.Metric, d.Before, d.After = "rmse", math.Sqrt(d.Before), math.Sqrt(d.After)
	}
	return d, found
}

// ordinaryRecords returns the indexes of the records, for a regression without those that have the largest errors. One
// extreme label would otherwise dominate the mean, and favor the model that it has ruined.
func (f *Fit) ordinaryRecords() []int {
	records := make([]int, len(f.errors))
	for i := range records {
		records[i] = i
	}
	if !f.isNumber {
		return records
	}
	slices.SortStableFunc(records, func(a, b int) int { return cmp.Compare(f.errors[a], f.errors[b]) })
	return records[:int((1-extremeShare)*float64(len(records)))]
}

// constantError returns the mean squared error of the best constant prediction for some records.
func (f *Fit) constantError(records []int) float64 {
	sum, n := 0.0, float64(len(records))
	if f.isNumber {
		mean := meanAt(f.labels, records)
		for _, record := range records {
			difference := f.labels[record] - mean
			sum += float64(difference * difference)
		}
		return sum / n
	}
	counts := make(map[float64]float64)
	for _, record := range records {
		counts[f.labels[record]]++
	}
	for _, record := range records {
		sum += 1 - counts[f.labels[record]]/n
	}
	return sum / n
}

func meanAt(values []float64, indexes []int) float64 {
	sum := 0.0
	for _, i := range indexes {
		sum += values[i]
	}
	return sum / float64(len(indexes))
}
