package filter

import "testing"

func TestParseDraft(t *testing.T) {
	rate, auc := Field{Param, "rate"}, Field{Metric, "auc"}
	for text, want := range map[string]Draft{
		"":                                     {},
		"ra":                                   {Prefix: "ra"},
		"params.ra":                            {Prefix: "params.ra"},
		"params.rate ":                         {Expected: ExpectOperator, Field: rate, Finished: "params.rate "},
		"params.rate =":                        {Expected: ExpectValue, Field: rate, Operator: Equal, Finished: "params.rate ="},
		"params.rate = 0.":                     {Expected: ExpectValue, Field: rate, Operator: Equal, Finished: "params.rate = ", Prefix: "0."},
		"state = 'fai":                         {Expected: ExpectValue, Field: Field{Attribute, State}, Operator: Equal, Finished: "state = ", Prefix: "fai"},
		"state = 'failed' ":                    {Expected: ExpectMore, Field: Field{Attribute, State}, Operator: Equal, Finished: "state = 'failed' "},
		"state in ('failed', ":                 {Expected: ExpectValue, Field: Field{Attribute, State}, Operator: In, Finished: "state in ('failed', "},
		"params.rate is null and metrics.auc ": {Expected: ExpectOperator, Field: auc, Operator: "null", Finished: "params.rate is null and metrics.auc "},
		"tags.`my te":                          {Field: Field{Kind: Tag}, Prefix: "tags.my te"},
		"tags.`my team` = ":                    {Expected: ExpectValue, Field: Field{Tag, "my team"}, Operator: Equal, Finished: "tags.`my team` = "},
		"state 'failed' =":                     {Expected: ExpectValue, Field: Field{Attribute, State}, Operator: Equal, Finished: "state 'failed' ="},
		"order by ":                            {Expected: ExpectOrder, Finished: "order by "},
		"state = 'failed' order by metrics.auc ": {
			Expected: ExpectAfterOrder, Field: auc, Operator: Equal, Finished: "state = 'failed' order by metrics.auc ",
		},
	} {
		if got := ParseDraft(text); got != want {
			t.Errorf("%s:\n got %+v\nwant %+v", text, got, want)
		}
	}
}

func TestParsePartial(t *testing.T) {
	for text, want := range map[string]string{
		"state = 'failed' and params.":         "state = 'failed'",
		"state = 'failed' order by":            "state = 'failed'",
		"digits":                               "",
		"metrics.auc > 0.5 and user = 'ann' x": "metrics.auc > 0.5",
	} {
		f, parseErr := ParsePartial(text)
		if got := f.String(); got != want || parseErr == nil {
			t.Errorf("%s: got %q, %v, want %q and an error", text, got, parseErr, want)
		}
	}
	f, err := ParsePartial("state = 'failed' and user = 'ann' order by number")
	if got := f.Without(0).String(); err != nil || got != "user = 'ann' order by number" {
		t.Errorf("without its first condition: %q, %v", got, err)
	}
}

func FuzzDrafts(f *testing.F) {
	f.Add("tags.`my team` in ('a', \"b")
	f.Fuzz(func(t *testing.T, text string) {
		d := ParseDraft(text)
		if len(d.Finished) > len(text) || text[:len(d.Finished)] != d.Finished {
			t.Errorf("%q: %q is not a prefix", text, d.Finished)
		}
		_, _ = ParsePartial(text) // must not panic
	})
}
