package program_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// Graph verifies its result, so any graph that it returns matches PyTorch.
func TestPythonModulesBecomeGraphs(t *testing.T) {
	for _, test := range []struct {
		class, arguments string
		classes          int
		reason           string // expected reason if the export must fail
	}{
		{"Image", "", 2, ""},
		{"Sequence", `{"kind": "LSTM"}`, 3, ""},
		{"Centred", "", 3, "depends on the records beside it"},
		{"Inverse", "", 3, "linalg_inv"},
	} {
		t.Run(test.class+test.arguments, func(t *testing.T) {
			p, d := start(t, program.Config{
				Program: model.Program{Class: "net:" + test.class, Arguments: json.RawMessage(test.arguments)}, Schema: schema(7, test.classes), Seed: 3,
			})
			content, reason, err := p.Graph(t.Context(), d)
			if err != nil {
				t.Fatal(err)
			}
			if (len(content) > 0) != (test.reason == "") || !strings.Contains(reason, test.reason) || strings.Contains(reason, "\n") {
				t.Errorf("the graph has %d bytes, and the reason is %q, want %q", len(content), reason, test.reason)
			}
		})
	}
}

// PG2: a graph must also reproduce the outputs for an empty list, if the module has any.
func TestPythonGraphIsVerifiedWithEmptyLists(t *testing.T) {
	for kind, want := range map[string]string{"branch": "if the list items is empty", "where": "", "attention": "", "mean": "", "refusal": ""} {
		s := schema(2, 3)
		s.Categories, s.Edition = []string{"each(items)", "city"}, edition.Newest
		p, d := start(t, program.Config{Program: model.Program{Class: "net:History", Arguments: json.RawMessage(`{"kind": "` + kind + `"}`)}, Schema: s, Seed: 3})
		if content, reason, err := p.Graph(t.Context(), d); err != nil || (len(content) > 0) != (want == "") || !strings.Contains(reason, want) {
			t.Errorf("%s: the graph has %d bytes, and the reason is %q (%v), want %q", kind, len(content), reason, err, want)
		}
	}
}
