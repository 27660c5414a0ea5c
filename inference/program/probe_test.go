package program_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
)

func TestPythonProbeIsTheSameInEveryKindOfProcess(t *testing.T) {
	var digests []string
	for _, cfg := range []program.Config{{}, {PipelineShards: 2}, {Device: "cpu"}} {
		cfg.Program, cfg.Schema = model.Program{Class: "staged:Net"}, schema(5, 3)
		p, _ := start(t, cfg)
		result, err := p.Probe()
		if err != nil || result == nil {
			t.Fatalf("got %v, %v", result, err)
		}
		digests = append(digests, result.Digest)
	}
	script := exec.Command(python.With(t, "torch"), "testdata/measure.py")
	script.Env, script.Stderr = plugin.Environment(os.Environ(), "../../python", plugin.Capability()), t.Output()
	output, err := script.Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, digest := range digests {
		if want := strings.TrimSpace(string(output)); digest != want {
			t.Errorf("the modules have the digests %q, and a script has %s", digests, want)
		}
	}
}
