package filter

import (
	"reflect"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	text := func(s string) Value { return Value{Text: s, Quoted: true} }
	for input, want := range map[string]Filter{
		"":     {},
		"  \n": {},
		"metrics.auc > 0.7 and params.rate = 0.1 and tags.team = 'ads'": {Conditions: []Condition{
			{Field{Metric, "auc"}, Greater, []Value{{Text: "0.7", Number: 0.7, IsNumber: true}}},
			{Field{Param, "rate"}, Equal, []Value{{Text: "0.1", Number: 0.1, IsNumber: true}}},
			{Field{Tag, "team"}, Equal, []Value{text("ads")}},
		}},
		"params.train.optimizer.rate = '0.1'": {Conditions: []Condition{
			{Field{Param, "train.optimizer.rate"}, Equal, []Value{{Text: "0.1", Number: 0.1, IsNumber: true, Quoted: true}}},
		}},
		"attributes.status = 'FINISHED' AND run_name ILIKE \"%digits%\"": {Conditions: []Condition{
			{Field{Attribute, State}, Equal, []Value{text("succeeded")}},
			{Field{Attribute, Name}, ILike, []Value{text("%digits%")}},
		}},
		"tags.`the team` in ('a''b', 'c') and params.x is not null": {Conditions: []Condition{
			{Field{Tag, "the team"}, In, []Value{text("a'b"), text("c")}},
			{Field{Param, "x"}, IsNotNull, nil},
		}},
		"started >= '1970-01-02'": {Conditions: []Condition{
			{Field{Attribute, Started}, AtLeast, []Value{numberValue(86400000)}},
		}},
		"order by metrics.score-linear.accuracy desc, number": {Order: []Order{
			{Field{Metric, "score-linear.accuracy"}, true}, {Field{Attribute, Number}, false},
		}},
	} {
		if got, err := Parse(input); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s:\n got %+v, %v\nwant %+v", input, got, err, want)
		}
	}
}

func TestParseErrors(t *testing.T) {
	for given, want := range map[string]string{
		"metrics.auc > high":                "column 15: strings must be quoted: 'high'",
		"metrics.auc > 'high'":              "column 1: metrics.auc requires a number",
		"metrics.a = 1 or metrics.b = 1":    "column 15: 'or' is not supported",
		"auc > 0.7":                         "column 1: unknown attribute \"auc\"; use metrics.auc",
		"metrics.auc 0.7":                   "column 13: expected a comparison after metrics.auc",
		"tags.team = 'ads":                  "column 13: unterminated string: missing closing '",
		"tags.team in 'ads'":                "column 14: in requires a list in parentheses",
		"tags.é = 'ü' and tags.x = 1; drop": "column 28: unexpected ';'",
		"metrics. > 1":                      "column 1: metrics needs a name",
		"started > 'yesterday'":             "column 1: invalid time \"yesterday\"",
		"metrics.a = 1 metrics.b = 2":       "column 15: unexpected \"metrics.b\"",
		"order metrics.a":                   "column 7: expected 'by' after 'order'",
	} {
		if _, err := Parse(given); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s:\n got %v\nwant %s", given, err, want)
		}
	}
}

func TestParseField(t *testing.T) {
	if f, err := ParseField("params.rate"); err != nil || f != (Field{Param, "rate"}) {
		t.Error(f, err)
	}
	for _, text := range []string{"", "rate", "metrics", "metrics.a, metrics.b", "metrics.a desc", "metrics.a = 1"} {
		if f, err := ParseField(text); err == nil {
			t.Errorf("ParseField(%q) = %v, want an error", text, f)
		}
	}
	if o, err := ParseOrder("metrics.a desc, number"); err != nil || len(o) != 2 || !o[0].Descending {
		t.Error(o, err)
	}
}

// FuzzParse checks that Parse and String round-trip.
func FuzzParse(f *testing.F) {
	for _, seed := range []string{
		"metrics.auc > 0.7 and params.rate = 0.1 order by metrics.auc desc", "tags.`a b` not in ('x', \"y\", 3)",
		"attributes.start_time < '2026-01-01' and state = finished", "a.b", "metrics.'x'='1e999'", "note is null", "metrics.a <> -.5e-3",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		first, err := Parse(text)
		if err != nil {
			return
		}
		reparsed, err := Parse(first.String())
		if err != nil || !reflect.DeepEqual(first, reparsed) {
			t.Fatalf("%q parses as %+v and formats as %q, which parses as %+v, %v", text, first, first.String(), reparsed, err)
		}
	})
}
