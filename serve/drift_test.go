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

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/drift"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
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
func monitorOrders(l *loadedModel, mutate func(i int, o *order) float32) driftReport {
	var d driftMonitor
	r, now := rand.New(rand.NewPCG(2, 2)), time.Unix(1e9, 0)
	for i := range 2000 {
		o := randomOrder(r)
		prediction := mutate(i, &o)
		d.add(l, now, &measure.Record{
			Numbers: []float32{o.items, o.amount}, Strings: [][]string{{o.tags}, {o.plan}, {o.zip}, {o.since}}, Outputs: []float32{prediction},
		})
	}
	return d.report(l, now)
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
		{"another spelling", func(o *order) { o.zip = strings.Replace(o.zip, "0", "0.0", 1) }, ""},
		{"number missing", func(o *order) { o.amount = float32(math.NaN()) }, "amount: missing in 100% of records, 0% in training"},
		{"other unit", func(o *order) { o.items *= 100 }, "items: above 40 in 100% of records, 0% in training"},
		{"negative", func(o *order) { o.items *= -1 }, "items: below 1 in 100% of records, 0% in training"},
		{"one value left", func(o *order) { o.plan = "team" }, `plan: "team" in 100% of records, 3\d% in training`},
		{"new value", func(o *order) { o.plan = "Team" }, `plan: rare or new values such as "Team" in 100% .*`},
		{"category missing", func(o *order) { o.zip = "" }, `zip: missing in 100% of records, 3\d% in training`},
		{"time missing", func(o *order) { o.since = "" }, "since: missing in 100% .*"},
	} {
		report := monitorOrders(l, func(_ int, o *order) float32 { c.mutate(o); return 10 })
		got := ""
		for _, d := range report.DriftedInputs {
			got += d.Input + ": " + d.Detail
		}
		if !regexp.MustCompile("^"+c.want+"$").MatchString(got) || report.Measured != 4 || !slices.Equal(report.Unmeasured, []string{"tags", "since"}) {
			t.Errorf("%s: got %+v, want %q", c.name, report, c.want)
		}
	}
}

func TestOneOutlierIsNoDrift(t *testing.T) {
	report := monitorOrders(orderModel(t, edition.Newest), func(i int, o *order) float32 {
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

func TestOldEditionsHaveNoDriftBaseline(t *testing.T) {
	l := orderModel(t, 2)
	report := monitorOrders(l, func(_ int, o *order) float32 { o.items *= 100; return 12 })
	if l.schema.Baseline != nil || report.Measured != 0 || len(report.DriftedInputs) > 0 || math.Abs(report.PredictionDrift-4) > 0.5 {
		t.Errorf("baseline %v, report %+v", l.schema.Baseline, report)
	}
}

func TestPredictionDriftComparesClassFrequencies(t *testing.T) {
	l := newServable(t, model.Spec{}, model.Schema{
		Features: []model.Feature{{Name: "age", Scale: 1}}, Classes: []string{"no", "yes"}, ClassRecords: []int{800, 200},
	}).loadedModel
	var d driftMonitor
	now := time.Unix(1e9, 0)
	for range drift.MinRecords {
		d.add(l, now, &measure.Record{Numbers: []float32{7}, Outputs: []float32{0.5, 0.5}})
	}
	want := (0.5-0.8)*math.Log(0.5/0.8) + (0.5-0.2)*math.Log(0.5/0.2)
	for _, age := range []time.Duration{0, driftWindow + time.Second} {
		if got := d.report(l, now.Add(age)).PredictionDrift; math.Abs(got-want) > 0.001 {
			t.Errorf("after %v: %g, want %g", age, got, want)
		}
	}
	if got := d.report(l, now.Add(2*driftWindow+time.Second)); got.PredictionDrift != 0 || got.Records != 0 {
		t.Errorf("%+v after hours without requests", got)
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
		return d.report(l, now)
	}
	// A fixed stride of 6 would see one value of promo.
	if got := send(6*maxDriftRecords, func(i int) int { return i % 150 }); got.Records != maxDriftRecords || len(got.DriftedInputs) > 0 {
		t.Errorf("records distributed as in training: %+v", got)
	}
	got := send(900, func(int) int { return 77 })
	if got.Records != maxDriftRecords+900 || len(got.DriftedInputs) != 1 || !strings.Contains(got.DriftedInputs[0].Detail, `such as "s77"`) {
		t.Errorf("all records from one shop: %+v", got)
	}
}

func TestDriftReportsTheStartOfItsWindow(t *testing.T) {
	l, start := modelOfShops(t), time.Unix(1e9, 0)
	var d driftMonitor
	for _, minutes := range [][2]time.Duration{{0, 0}, {30, 0}, {90, 0}, {130, 60}, {500, 500}} {
		if got, want := d.report(l, start.Add(minutes[0]*time.Minute)).Since, start.Add(minutes[1]*time.Minute); !got.Equal(want) {
			t.Errorf("after %d minutes: since %v, want %v", minutes[0], got, want)
		}
	}
}
