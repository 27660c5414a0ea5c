package worker_test

import (
	"strconv"
	"testing"

	"github.com/weir-ml/weir/workflow"
)

// The test also compares the loss with that of exact gradients. The data is easy, so excessive compression error would
// show.
func TestCodecsAreDeterministic(t *testing.T) {
	exact := trainWithoutFaults(t)
	want, err := strconv.ParseFloat(exact.Loss, 64)
	if err != nil {
		t.Fatal(err)
	}
	for _, codec := range []string{"fp16", "bf16", "int8"} {
		names := []string{"cut connections"}
		if codec == "int8" {
			names = nil // int8 is the only stochastic codec, so run all scenarios.
		}
		r := sameInScenarios(t, func(c *workflow.TrainConfig) { c.Codec = codec }, names...)
		loss, err := strconv.ParseFloat(r.Loss, 64)
		if err != nil || loss > 1.1*want {
			t.Errorf("%s: loss %v, %v; with exact gradients %v", codec, loss, err, want)
		}
		if r.Digest == exact.Digest {
			t.Errorf("%s: the digest equals that of exact gradients", codec)
		}
	}
}
