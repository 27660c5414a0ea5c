package formula

import (
	"strconv"
	"strings"
	"testing"
)

// record is the test record. An empty field is missing.
var record = map[string]string{"price": "12.5", "quantity": "4", "code": "007", "city": "Rome", "none": "", "at": "2024-03-31 14:30:00", "open": "true", "total price": "3", "nine": "9", "ten": "10"}

func fieldsOf(t *testing.T, f *Formula) []Value {
	t.Helper()
	var fields []Value
	for _, c := range f.Columns() {
		text := record[c.Name]
		v := Value{Text: text, Is: text != ""}
		if c.Kind == Number && v.Is {
			x, err := strconv.ParseFloat(text, 64)
			if err != nil {
				t.Errorf("%s: column %s is %s", f, c.Name, c.Kind)
			}
			v = number(x)
		}
		if c.Kind == Truth && v.Is {
			v = boolean(text == "true")
		}
		fields = append(fields, v)
	}
	return fields
}

func formatValue(f *Formula, v Value) string {
	switch {
	case !v.Is:
		return "missing"
	case f.Kind() == Number:
		return strconv.FormatFloat(v.Number, 'g', -1, 64)
	case f.Kind() == Truth:
		return strconv.FormatBool(v.Number != 0)
	}
	return strconv.Quote(v.Text)
}

func TestFormulas(t *testing.T) {
	for text, want := range map[string]string{
		"price * quantity":              "50",
		"-price + 2 ** 3":               "-4.5",
		"price / 0":                     "missing",
		"quantity % 3 == 1":             "true",
		"city":                          `"Rome"`,
		"code":                          `"007"`,
		`code == "007"`:                 "true",
		"code == 7":                     "true",
		`city + ", " + code`:            `"Rome, 007"`,
		"nine < ten":                    "true", // Compared as numbers, although the formula does not fix the type.
		"city < code":                   "false",
		`city in ["Oslo", "Rome"]`:      "true",
		"price in 0..12":                "false",
		"price in 0..13":                "true",
		`city not in ["Oslo"]`:          "true",
		"none * 2":                      "missing",
		"none > 3":                      "missing",
		"not (none > 3)":                "missing",
		"none > 3 or price > 3":         "true",
		"none > 3 or price > 13":        "missing",
		"none > 3 and price > 13":       "false",
		"price > 3 and none > 3":        "missing",
		"missing(none)":                 "true",
		"coalesce(none, price, 0)":      "12.5",
		`if(price > 10, "high", "low")`: `"high"`,
		`price > 100 ? "high" : "low"`:  `"low"`,
		`if(none > 10, "high", "low")`:  "missing",
		"hour(at) + minute(at) / 60":    "14.5",
		"weekday(at)":                   "0",
		`(seconds(at) - seconds("2024-03-31 14:00")) / 60`: "30",
		"hour(city)":                      "missing",
		"open and price > 1":              "true",
		`column("total price") * 2`:       "6",
		"round(price / 3, 2)":             "4.17",
		"max(price, quantity, 13)":        "13",
		`city matches "^R"`:               "true",
		`lower(city) contains "om"`:       "true",
		`part("a-b-c", "-", 2)`:           `"b"`,
		`length(replace(city, "o", "ö"))`: "4",
		"sqrt(quantity) - abs(-2)":        "0",
	} {
		f, err := parse(text, false, 0)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if got := formatValue(f, f.Eval(fieldsOf(t, f))); got != want || f.IsAggregate() {
			t.Errorf("%s = %s, want %s", text, got, want)
		}
	}
}

func TestParseErrors(t *testing.T) {
	for text, want := range map[string]string{
		"price *":                  "unexpected end of formula",
		`city * 2 == city + "a"`:   "city is a number",
		`city > 3 and city == "a"`: "mismatched operand types for '=='",
		"hours(at)":                "unknown function hours (did you mean hour?)",
		"average(price)":           "unknown function average (available: abs, ceil,",
		"round()":                  "expected round(x) or round(x, decimals)",
		"city in Rome":             "'in' needs a list",
		"mean(price) > price":      "cannot mix the per-record value price with the aggregate mean(price)",
		"mean(sum(price))":         "nested in another aggregate",
		`city matches "("`:         "missing closing",
		"a.b":                      "is not allowed in a formula",
		"[1][0]":                   "is not allowed in a formula",
		"nil":                      "is not allowed in a formula",
		"filter(city, # > 1)":      "not allowed in a formula",
		strings.Repeat("1+", 2500): "bytes, the limit is",
	} {
		if _, err := parse(text, false, 0); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.50s: %v", text, err)
		}
	}
}

func TestTotals(t *testing.T) {
	x := []string{"3", "1", "", "4", "1"}
	for text, want := range map[string]string{
		"count()": "5", "count(x > 1)": "2", "share(x > 1)": "0.5", "share(missing(x)) < 0.3": "true", "sum(x)": "9", "mean(x)": "2.25", "deviation(x * 2)": "2.598076211353316",
		"min(x + 0)": "1", "max(x + 0) - min(x + 0)": "3", "distinct(x)": "3", "unique(x)": "false", "unique(x, n)": "true", "mean(x) in 2..3": "true", "max(n)": `"e"`,
	} {
		f, err := parse(text, false, 0)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		totals := f.NewTotals()
		for i, text := range x {
			var fields []Value
			for _, c := range f.Columns() {
				v := Value{Text: text, Is: text != ""}
				if c.Name == "n" {
					v = Value{Text: string(rune('a' + i)), Is: true}
				} else if v.Is {
					v.Number, _ = strconv.ParseFloat(text, 64)
				}
				fields = append(fields, v)
			}
			totals.Add(fields)
		}
		if got := formatValue(f, totals.Result()); got != want || !f.IsAggregate() {
			t.Errorf("%s = %s, want %s", text, got, want)
		}
	}
}

// FuzzParse looks for formulas that panic or hang.
func FuzzParse(f *testing.F) {
	for _, text := range []string{`a * 2 > b`, `if(a in 1..3, "x", b)`, `mean(a) + count(b == "c")`, `column("a b") matches "x*"`, `-(a ?? b)`, `a[1:2].b()`, `let x = 1; x`, `{"a": 1}.a`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		formula, err := parse(text, false, 0)
		if err != nil {
			return
		}
		fields := make([]Value, len(formula.Columns()))
		if !formula.IsAggregate() {
			formula.Eval(fields)
			return
		}
		totals := formula.NewTotals()
		for range 3 {
			totals.Add(fields)
		}
		totals.Result()
	})
}

func BenchmarkEval(b *testing.B) {
	f, err := Parse(`price * quantity > 10 and city in ["Oslo", "Rome"]`)
	if err != nil {
		b.Fatal(err)
	}
	fields := []Value{number(12), number(3), {Text: "Rome", Is: true}}
	for b.Loop() {
		f.Eval(fields)
	}
}
