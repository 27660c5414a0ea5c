package workflow

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

func TestReplicas(t *testing.T) {
	for text, want := range map[string]Replicas{"2": {2, 2}, "0": {}, "0..8": {0, 8}, "1 .. 3": {1, 3}, "4..4": {4, 4}} {
		got, err := ParseReplicas(text)
		if err != nil || got != want {
			t.Errorf("%s is %v (%v), want %v", text, got, err, want)
		}
		content, err := json.Marshal(got)
		var again Replicas
		if err != nil || json.Unmarshal(content, &again) != nil || again != got {
			t.Errorf("%v is written as %s and read as %v (%v)", got, content, again, err)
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
		typ := objectOf(Setting{Name: "x", Type: Type{Kind: c.kind}})
		settings := any(map[string]any{"x": c.value})
		for _, late := range []bool{false, true, true} {
			check := checker{recheck: late, report: func(_ span, format string, args ...any) {
				t.Errorf("%s %v, second check %v: "+format, append([]any{c.kind, c.value, late}, args...)...)
			}}
			checked, _ := check.check(typ, nodeOf(settings, span{}), location{})
			if got := encodeJSON(checked); got != `{"x":`+c.want+`}` {
				t.Fatalf("%s %v became %s", c.kind, c.value, got)
			}
			settings, _ = decodeJSON(encodeJSON(checked))
		}
	}
}

// TestDeploymentSettings checks deploy settings that are given outside a spec.
func TestDeploymentSettings(t *testing.T) {
	find := func(_ Kind, name Name) (string, error) {
		return `{"name":"` + name.Base + `","version":3,"prefix":"p","digest":"d"}`, nil
	}
	for _, c := range []struct {
		settings string
		since    edition.Edition
		problem  string
	}{
		{`{"model": "digits@3"}`, edition.Names, ""},
		{`{"model": "digits@3", "replicas": "0..8", "log": true}`, edition.Trials, ""},
		{`{"model": "digits@3", "canary": {}}`, edition.Trials, ""},
		{`{"model": "digits@latest", "follow": true, "test": {"metric": "sold", "window": "a week"}}`, 0, "window must be a duration"},
		{`{"model": "digits@latest", "follow": true, "test": {"metric": "sold", "window": "1d12h"}}`, edition.Trials, ""},
		{`{"model": "digits"}`, 0, "digits@latest"},
		{`{"model": "digits@3", "follow": true}`, 0, "referenced by an alias"},
		{`{"model": "digits@3", "traffic": 0.1, "canary": {}}`, 0, "choose one"},
		{`{"model": "digits@3", "canary": {"steps": [0.5, 0.1]}}`, 0, "canary.steps must be increasing fractions"},
		{`{"model": "digits@3", "by": "user"}`, 0, "requires 'traffic', 'canary' or 'test'"},
		{`{"model": "digits@3", "min_replicas": 1}`, 0, "write a range such as 'replicas: 1..4'"},
		{`{"model": "digits@3", "canary": {"worse": -1}}`, 0, "canary.max_regression must be at least 0"},
		{`{"model": "digits@3", "replicas": "8..1"}`, 0, "an ascending range, such as 1..8"},
		{`["digits@3"]`, 0, "must be a mapping"},
	} {
		config, since, err := CompileDeployment(c.settings, find)
		if c.problem != "" {
			if err == nil || !strings.Contains(err.Error(), c.problem) {
				t.Errorf("%s: %v, want %s", c.settings, err, c.problem)
			}
			continue
		}
		if strings.Contains(c.settings, "1d12h") && !strings.Contains(config, `"window":129600000`) {
			t.Errorf("36 hours became %s", config)
		}
		var read DeployConfig
		if err != nil || since != c.since || json.Unmarshal([]byte(config), &read) != nil || read.Model.Version != 3 {
			t.Errorf("%s became %s of edition %d: %v", c.settings, config, since, err)
		}
	}
}
