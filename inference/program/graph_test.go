package program_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/program"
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
