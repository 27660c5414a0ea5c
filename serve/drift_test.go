package serve

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/drift"
	"github.com/weir-ml/weir/serve/measure"
)

// order is a record with two numbers, a list, two categories and a time.
type order struct {
	items, amount          float32
	tags, plan, zip, since string
}

func randomOrder(r *rand.Rand) order {
	return order{
		items: float32(1 + r.IntN(40)), amount: float32(math.Round(100 * r.ExpFloat64())),
		tags: []string{"", "a", "a|b|c"}[r.IntN(3)], plan: []string{"free", "team", "business"}[r.IntN(3)],
		zip: []string{"10", "20", "?"}[r.IntN(3)], since: fmt.Sprintf("2026-01-05 %02d:00", r.IntN(24)),
	}
}

type memoryFile struct{ *bytes.Reader }

func (memoryFile) Close() error { return nil }

// orderModel splits a table of orders, and loads a model with the resulting schema.
func orderModel(t *testing.T, e edition.Edition) *loadedModel {
	t.Helper()
	r := rand.New(rand.NewPCG(1, 1))
	table := []byte("items,amount,tags,plan,zip,since,days\n")
	for range 2000 {
		o := randomOrder(r)
		table = fmt.Appendf(table, "%g,%g,%s,%s,%s,%s,%g\n", o.items, o.amount, o.tags, o.plan, o.zip, o.since, 10+r.NormFloat64())
	}
	open := func(context.Context, string) (dataloader.Input, error) {
		return memoryFile{bytes.NewReader(table)}, nil
	}
	train, _, err := dataloader.Describe(t.Context(), open, dataloader.Description{
		Edition: e, Files: []dataloader.File{{Path: "orders.csv"}}, Label: "days", Predict: "number", Holdout: 0.2,
		Categories: []string{"each(tags)", "plan", "zip", "hour(since)"}, Missing: map[string]string{"*": "mean"},
	})
	if err != nil {
		t.Fatal(err)
	}
	var schema model.Schema
	if stored, err := json.Marshal(train.Schema); err != nil || json.Unmarshal(stored, &schema) != nil {
		t.Fatalf("schema: %v", err)
	}
	return newServable(t, model.Spec{}, schema).loadedModel
}

// monitorOrders returns the drift report for 2,000 orders. mutate may modify each order, and returns its prediction.
func monitorOrders(l *loadedModel, settings *weirv1.DriftSettings, mutate func(i int, o *order) float32) driftReport {
	var d driftMonitor
	r, now := rand.New(rand.NewPCG(2, 2)), time.Unix(1e9, 0)
	for i := range 2000 {
		o := randomOrder(r)
		prediction := mutate(i, &o)
		d.add(l, now, &measure.Record{
			Numbers: []float32{o.items, o.amount}, Strings: [][]string{{o.tags}, {o.plan}, {o.zip}, {o.since}}, Outputs: []float32{prediction},
		}, 1)
	}
	return d.report(l, now, settings)
}

func TestDriftOfInputs(t *testing.T) {
	l := orderModel(t, edition.Newest)
	for _, c := range []struct {
		name   string
		mutate func(o *order)
		want   string // a regular expression
	}{
		{"unchanged", func(*order) {}, ""},
		{"all in the same hour", func(o *order) { o.since = "2026-03-01 14:30" }, ""},
		{"another spelling", func(o *order) { o.zip = strings.ReplaceAll(o.zip, "0", "0.0") }, ""},
		{"number missing", func(o *order) { o.amount = float32(math.NaN()) }, "amount: missing in 100% of records, 0% in training"},
		{"other unit", func(o *order) { o.items *= 100 }, "items: above 40 in 100% of records, 0% in training"},
		{"negative", func(o *order) { o.items *= -1 }, "items: below 1 in 100% of records, 0% in training"},
		{"one value left", func(o *order) { o.plan = "team" }, `plan: "team" in 100% of records, 3\d% in training`},
		{"new value", func(o *order) { o.plan = "Team" }, `plan: rare or new values such as "Team" in 100% .*`},
		{"category missing", func(o *order) { o.zip = "" }, `zip: missing in 100% of records, 3\d% in training`},
		{"time missing", func(o *order) { o.since = "" }, "since: missing in 100% .*"},
	} {
		report := monitorOrders(l, nil, func(_ int, o *order) float32 { c.mutate(o); return 10 })
		got := ""
		for _, d := range report.DriftedInputs {
			got += d.Input + ": " + d.Detail
		}
		if !regexp.MustCompile("^"+c.want+"$").MatchString(got) || report.Measured != 4 || !slices.Equal(report.Unmeasured, []string{"tags", "since"}) {
			t.Errorf("%s: got %+v, want %q", c.name, report, c.want)
		}
	}
}

// modelThatPredictsTen is orderModel with a baseline of its outputs. It knows 40% of the values of zip.
func modelThatPredictsTen(t *testing.T) *loadedModel {
	l := orderModel(t, edition.Newest)
	training := drift.Scored{
		Predictions: [][]float32{slices.Repeat([]float32{10}, 1000)}, Values: []int{1000, 1000, 1000, 1000}, Unknown: []int{0, 0, 600, 0},
	}
	l.outputBaseline = drift.NewOutputs([]string{""}, l.schema.Categories, training, drift.Scored{})
	return l
}

func TestOneOutlierIsNoDrift(t *testing.T) {
	report := monitorOrders(modelThatPredictsTen(t), nil, func(i int, o *order) float32 {
		if i != 7 {
			return 10
		}
		o.items = 1e6
		return 1e6
	})
	if len(report.DriftedInputs) > 0 || report.PredictionDrift > 0.01 {
		t.Errorf("%+v", report)
	}
}

func TestModelWithoutABaselineReportsNoDrift(t *testing.T) {
	l := orderModel(t, 2)
	l.schema.Baseline = nil
	report := monitorOrders(l, nil, func(_ int, o *order) float32 { o.items *= 100; return 12 })
	if report.Measured != 0 || len(report.DriftedInputs) > 0 || report.MeasuredOutputs || report.PredictionDrift > 0 {
		t.Errorf("baseline %v, report %+v", l.schema.Baseline, report)
	}
}

func TestDriftSettings(t *testing.T) {
	type settings = weirv1.DriftSettings
	l := modelThatPredictsTen(t)
	for _, c := range []struct {
		settings *settings
		want     string
	}{
		{nil, "[items weir_prediction]"},
		{&settings{Mute: []string{"items"}}, "[weir_prediction]"},
		{&settings{Mute: []string{"weir_prediction"}}, "[items]"},
		{&settings{Thresholds: map[string]float64{"items": 50, "weir_prediction": 50}}, "[]"},
		{&settings{Thresholds: map[string]float64{"amount": 0.02}}, "[items amount weir_prediction]"},
	} {
		report := monitorOrders(l, c.settings, func(i int, o *order) float32 {
			o.items *= 100
			if i%10 == 0 {
				o.amount = 1
			}
			return 12
		})
		var got []string
		for _, d := range report.DriftedInputs {
			got = append(got, d.Input)
		}
		if d := report.DriftedPrediction; d != nil {
			got = append(got, d.Input)
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%v: got %+v, want %s", c.settings, report, c.want)
		}
	}
}

func TestOnlyGrowthOfUnknownValuesIsDrift(t *testing.T) {
	l, now := modelThatPredictsTen(t), time.Unix(1e9, 0)
	for _, c := range []struct {
		plan, zip int // unknown values in 1,000 records
		mute      string
		want      string
	}{
		{0, 600, "", ""},
		{40, 0, "", ""},
		{100, 600, "", "plan: 10% of values unknown to the model, 0% in training"},
		{0, 900, "", "zip: 90% of values unknown to the model, 60% in training"},
		{0, 900, "zip", ""},
	} {
		d, r := new(driftMonitor), rand.New(rand.NewPCG(2, 2))
		for range 1000 {
			o := randomOrder(r)
			d.add(l, now, &measure.Record{
				Numbers: []float32{o.items, o.amount}, Strings: [][]string{{o.tags}, {o.plan}, {o.zip}, {o.since}}, Outputs: []float32{10},
			}, 1)
		}
		d.addUnknown(1000, &protocol.Unknown{ByCategory: []int{0, c.plan, c.zip, 0}})
		got := ""
		for _, d := range d.report(l, now.Add(driftWindow+time.Second), &weirv1.DriftSettings{Mute: []string{c.mute}}).DriftedInputs {
			got += d.Input + ": " + d.Detail
		}
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
		if got := d.report(l, now.Add(4*driftWindow), nil); got.DriftedInputs != nil || got.Records != 0 {
			t.Errorf("%+v after hours without requests", got)
		}
	}
}

// modelOfShops has one number that is 0 or 1, and one category with 150 equally frequent values.
func modelOfShops(t *testing.T) *loadedModel {
	t.Helper()
	table := []byte("promo,shop,spend\n")
	for i := range 3000 {
		table = fmt.Appendf(table, "%d,s%d,%d\n", i%2, i%150, i%97)
	}
	open := func(context.Context, string) (dataloader.Input, error) {
		return memoryFile{bytes.NewReader(table)}, nil
	}
	train, _, err := dataloader.Describe(t.Context(), open, dataloader.Description{
		Edition: edition.Newest, Files: []dataloader.File{{Path: "shops.csv"}}, Label: "spend", Predict: "number", Holdout: 0.2,
		Categories: []string{"shop"},
	})
	if err != nil {
		t.Fatal(err)
	}
	return newServable(t, model.Spec{}, train.Schema).loadedModel
}

func TestDriftOfLargeRequests(t *testing.T) {
	l, now := modelOfShops(t), time.Unix(1e9, 0)
	var d driftMonitor
	send := func(n int, shop func(i int) int) driftReport {
		records := model.Records{Count: n, Columns: make([][]string, 1)}
		for i := range n {
			records.Features = append(records.Features, float32(i%2))
			records.Columns[0] = append(records.Columns[0], fmt.Sprint("s", shop(i)))
		}
		d.addRequest(l, now, &records, make([]float32, n))
		return d.report(l, now, nil)
	}
	// A fixed stride of 6 would see one value of promo.
	if got := send(6*maxDriftRecords, func(i int) int { return i % 150 }); got.Records != maxDriftRecords || len(got.DriftedInputs) > 0 {
		t.Errorf("records distributed as in training: %+v", got)
	}
	got := send(900, func(int) int { return 77 })
	if got.Records != maxDriftRecords+900 || len(got.DriftedInputs) != 1 || !strings.Contains(got.DriftedInputs[0].Detail, `such as "s77"`) {
		t.Errorf("all records from one shop: %+v", got)
	}

	// In an ample window, the samples of a request count for all its records.
	d = driftMonitor{}
	for range 100 {
		got = send(450, func(i int) int { return i % 150 })
	}
	if got.Records != 45_000 || len(got.DriftedInputs) > 0 {
		t.Errorf("many requests distributed as in training: %+v", got)
	}
	for range 100 {
		got = send(450, func(int) int { return 77 })
	}
	if len(got.DriftedInputs) != 1 || !strings.Contains(got.DriftedInputs[0].Detail, " in 5") {
		t.Errorf("half of the records from one shop: %+v", got)
	}
}

func TestDriftReportsTheStartOfItsWindow(t *testing.T) {
	l, start := modelOfShops(t), time.Unix(1e9, 0)
	var d driftMonitor
	for _, minutes := range [][2]time.Duration{{0, 0}, {30, 0}, {90, 0}, {130, 60}, {500, 500}} {
		if got, want := d.report(l, start.Add(minutes[0]*time.Minute), nil).Since, start.Add(minutes[1]*time.Minute); !got.Equal(want) {
			t.Errorf("after %d minutes: since %v, want %v", minutes[0], got, want)
		}
	}
}
