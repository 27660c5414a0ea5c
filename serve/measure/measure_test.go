package measure

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/model"
)

// apartments is the signature of a model with two numbers, a category and two classes.
var apartments = &model.Signature{
	Inputs: []model.Port{{Name: "price"}, {Name: "rate"}, {Name: "city"}}, Numbers: 2, Classes: []string{"kept", "sold"},
}

func apartment(price, rate float32, city string, sold float32) *Record {
	return &Record{Numbers: []float32{price, rate}, Strings: [][]string{{"another", city}}, Index: 1, Outputs: []float32{1 - sold, sold}}
}

func TestMeansOfFormulas(t *testing.T) {
	missing := float32(math.NaN())
	m := New(map[string]string{
		"expensive": "price > 100000", "price": "price", "low": "rate == 0.1", "sure": "weir_probability_sold >= 0.75 and weir_prediction == \"sold\"",
		"Rome": `city == "Rome"`, "other model": "rooms > 2", "text": "city + \"\"",
	}, []string{"city", "rate", "floor"}, apartments)
	if got := strings.Join(m.Names(), ", "); got != "Rome, expensive, low, price, sure" {
		t.Errorf("metrics %s", got)
	}
	m.Add(apartment(200000, 0.1, "Rome", 0.75), 0.75)
	m.Add(apartment(100000, 0.2, "Rome", 0.25), 0.25)
	m.Add(apartment(missing, 0.1, "", 0.5), 0.5)
	report := m.Report()
	check := func(name string, got Mean, count uint64, want float64) {
		t.Helper()
		if got.Count != count || got.Mean == nil || math.Abs(*got.Mean-want) > 1e-12 {
			t.Errorf("%s: %+v, want the mean %v of %d", name, got, want, count)
		}
	}
	check("expensive", report.Metrics["expensive"], 2, 0.5)
	check("price", report.Metrics["price"], 2, 150000)
	check("low", report.Metrics["low"], 3, 2.0/3)
	check("sure", report.Metrics["sure"], 3, 1.0/3)
	check("Rome", report.Metrics["Rome"], 2, 1)
	rome, none := report.Slices["city"]["Rome"], report.Slices["city"][""]
	if rome.Records != 2 || none.Records != 1 || len(report.Slices["city"]) != 2 || len(report.Slices) != 2 {
		t.Errorf("slices %+v", report.Slices)
	}
	check("score in Rome", rome.Score, 2, 0.5)
	check("price in Rome", rome.Metrics["price"], 2, 150000)
	if none.Metrics["price"].Mean != nil {
		t.Errorf("the mean of no price is %v", *none.Metrics["price"].Mean)
	}
	check("score at the rate 0.1", report.Slices["rate"]["0.1"].Score, 2, 0.625)
}

// Frequent values are found in bounded memory, regardless of the column's cardinality.
func TestFrequentValuesAreFoundAmongMany(t *testing.T) {
	m := New(nil, []string{"city"}, apartments)
	for i := range 20000 {
		city := fmt.Sprintf("village %d %s", i, strings.Repeat("ü", 500))
		if i%4 == 0 {
			city = fmt.Sprintf("city %d", i/4%5)
		}
		m.Add(apartment(1, 1, city, 0.5), 0.5)
	}
	values := m.Report().Slices["city"]
	for i := range 5 {
		if got := values[fmt.Sprintf("city %d", i)].Records; got < 900 || got > 1000 {
			t.Errorf("city %d has %d records, want nearly 1000", i, got)
		}
	}
	if len(values) != reportedValues || len(m.slices[0].groups) != maxValues || len(m.slices[0].indexes) != maxValues {
		t.Errorf("%d values reported, %d tracked", len(values), len(m.slices[0].groups))
	}
	for value := range values {
		if len(value) > maxValueBytes {
			t.Errorf("a value of %d bytes is kept", len(value))
		}
	}
}

func TestInfiniteSumsAreLeftOut(t *testing.T) {
	m := New(map[string]string{"huge": "price ** 8"}, nil, apartments)
	for range 3 {
		m.Add(apartment(3e38, 1, "", 0), 0) // 6.6e307: the third would overflow the sum
	}
	if huge := m.Report().Metrics["huge"]; huge.Count != 2 || math.IsInf(huge.Sum, 0) {
		t.Errorf("%+v", huge)
	}
}

func TestKnownValuesDoNotAllocate(t *testing.T) {
	m := New(map[string]string{"expensive": "price > 100000.5", "low": "rate < 0.3"}, []string{"city"}, apartments)
	r := apartment(200000.25, 0.1, "Rome", 0.75)
	if n := testing.AllocsPerRun(100, func() { m.Add(r, 0.75) }); n != 0 {
		t.Errorf("got %v allocations per record, want 0", n)
	}
}

func TestColumnsOfManyClasses(t *testing.T) {
	s := &model.Signature{Inputs: []model.Port{{Name: "x"}}, Numbers: 1}
	for i := range maxNamedClasses + 1 {
		s.Classes = append(s.Classes, fmt.Sprint("class ", i))
	}
	columns, r := Columns(s), &Record{Numbers: []float32{7}, Outputs: make([]float32, len(s.Classes))}
	r.Outputs[42] = 0.5
	var got []string
	for i := range columns {
		got = append(got, columns[i].Name+"="+columns[i].Value(r, formula.Text).Text)
	}
	if want := "x=7 weir_prediction=class 42 weir_probability=0.5"; strings.Join(got, " ") != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
