package operator

import (
	"encoding/json"
	"testing"

	"github.com/weir-ml/weir/workflow/internal/syntax"
)

func TestReplicas(t *testing.T) {
	for text, want := range map[string]Replicas{"2": {2, 2}, "0": {}, "0..8": {0, 8}, "1 .. 3": {1, 3}, "4..4": {4, 4}} {
		got, err := ParseReplicas(text)
		if err != nil || got != want {
			t.Errorf("%s is %v (%v), want %v", text, got, err, want)
		}
		content, err := json.Marshal(got)
		var decoded Replicas
		if err != nil || json.Unmarshal(content, &decoded) != nil || decoded != got {
			t.Errorf("%v is written as %s and read as %v (%v)", got, content, decoded, err)
		}
	}
	for _, text := range []string{"", "x", "-1", "5..2", "0..0", "1..", "70000"} {
		if got, err := ParseReplicas(text); err == nil {
			t.Errorf("%q is accepted as %v", text, got)
		}
	}
}

// TestRecheckAcceptsCompiledValues covers the kinds whose compiled form differs from the written one.
func TestRecheckAcceptsCompiledValues(t *testing.T) {
	for _, c := range []struct {
		kind  Kind
		value any
		want  string
	}{
		{Duration, "90s", "90000"},
		{Duration, "1d12h", "129600000"},
		{Size, "2MiB", "2097152"},
		{Span, "0..8", `"0..8"`},
		{Span, json.Number("0"), "0"},
		{Share, true, "1"},
		{Share, json.Number("0.1"), "0.1"},
	} {
		typ := ObjectOf(Setting{Name: "x", Type: Type{Kind: c.kind}})
		settings := any(map[string]any{"x": c.value})
		for _, recheck := range []bool{false, true, true} {
			check := Checker{Recheck: recheck, Report: func(_ syntax.Span, format string, args ...any) {
				t.Errorf("%s %v, second check %v: "+format, append([]any{c.kind, c.value, recheck}, args...)...)
			}}
			checked, _ := check.Check(typ, syntax.NodeOf(settings, syntax.Span{}), Location{})
			if got := syntax.EncodeJSON(checked); got != `{"x":`+c.want+`}` {
				t.Fatalf("%s %v became %s", c.kind, c.value, got)
			}
			settings, _ = syntax.DecodeJSON(syntax.EncodeJSON(checked))
		}
	}
}
