package runs

import (
	"archive/tar"
	"bytes"
	"errors"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/weir-ml/weir/cmd/weir/internal/filediff"
	"github.com/weir-ml/weir/model/safetensors"
)

func TestReproduceFailsOnlyForTensorsThatMustMatch(t *testing.T) {
	weights := func(value byte, time string) []byte {
		content, err := safetensors.Encode([]safetensors.Tensor{{Name: "w", DType: "U8", Data: []byte{value}}}, map[string]string{"time": time})
		if err != nil {
			t.Fatal(err)
		}
		return content
	}
	directory := func(name string, content []byte) filediff.Summary {
		var archive bytes.Buffer
		writeErr := tar.NewWriter(&archive).AddFS(fstest.MapFS{name: {Data: content}, "train.py": {}})
		summary, err := filediff.Summarize(&archive, true)
		if err := errors.Join(writeErr, err); err != nil {
			t.Fatal(err)
		}
		return summary
	}
	model := directory("jan-31/model", weights(1, "noon"))
	for _, c := range []struct {
		first, second filediff.Summary
		mustMatch     bool
		want          string
	}{
		{model, directory("jan-31/model", weights(2, "noon")), true, "DIFFERENT: w"},
		{model, directory("jan-31/model", weights(2, "noon")), false, "only listed without 'reproducible: true'): w"},
		{model, directory("jan-31/model", weights(1, "dusk")), true, "same tensors"},
		{model, directory("feb-01/model", weights(1, "noon")), true, "2 files - - same"},
		{model, directory("feb-01/model", weights(2, "noon")), true, "DIFFERENT: w"},
		{model, directory("log", nil), true, "- DIFFERENT: w"},
		{directory("log", []byte("noon")), directory("log", []byte("dusk")), true, "other bytes (only listed)"},
		{directory("model", []byte("PK\x03\x041")), directory("model", []byte("PK\x03\x042")), true, "not compared: its bytes differ"},
	} {
		var out strings.Builder
		err := printResults(&out, 1, 2, differingFiles("fit.files", [2]filediff.Summary{c.first, c.second}, c.mustMatch))
		if got := strings.Join(strings.Fields(out.String()), " "); !strings.Contains(got, c.want) || (err != nil) != strings.Contains(c.want, "DIFFERENT") {
			t.Errorf("got %q and error %v, want %q", got, err, c.want)
		}
	}
}
