package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/test/python"
)

func TestPythonMixedKernelsGiveOneDigestOrAWarning(t *testing.T) {
	t.Parallel()
	if !plugin.HasCapability("avx2") {
		t.Skip("SKIPPED: the test forces the Haswell kernels of OpenBLAS, which need a CPU with AVX2")
	}
	c := newPythonCluster(t, python.With(t, "torch"))
	// The first node chooses by its processor, the second is like one without AVX-512, and the third cannot be pinned.
	environment := c.environment
	c.startAgent(t, "native", "--cpus", "1", "--memory", "4GiB")
	c.environment = append(slices.Clip(environment), "OPENBLAS_CORETYPE=Haswell")
	c.startAgent(t, "haswell", "--cpus", "1", "--memory", "4GiB", "--pass-env", "OPENBLAS_CORETYPE")
	c.environment = append(slices.Clip(environment), "OPENBLAS_CORETYPE=Nehalem", "MKL_CBWR=COMPATIBLE")
	c.startAgent(t, "nehalem", "--cpus", "1", "--memory", "4GiB", "--pass-env", "OPENBLAS_CORETYPE", "--pass-env", "MKL_CBWR")
	c.environment = environment

	table, data := []byte("a,b,y\n"), filepath.Join(t.TempDir(), "data.csv")
	for i := range 400 {
		a, b := float64(i%17)/7, float64(i%29)/11
		table = fmt.Appendf(table, "%g,%g,%g\n", a, b, 2*a-b)
	}
	if err := os.WriteFile(data, table, 0o600); err != nil {
		t.Fatal(err)
	}
	train := func(nodes string, arguments ...string) (digest, notes string) {
		t.Helper()
		arguments = append(arguments, "-p", "data="+data, "--set", "train.where={name: "+nodes+"}")
		step := c.mustSucceed(t, absPath(t, "testdata", "kernels", "kernels.yaml"), arguments...).step(t, "train")
		step.output(t, "digest", &digest)
		return digest, string(step.Outputs["notes"])
	}
	const kill = "train/worker/1@computed:7"
	want, _ := train("native", "--set", "train.workers=1")
	if got, notes := train("native or haswell", "--fault", kill); got != want || notes != "" {
		t.Errorf("with pinned kernels: digest %s and notes %s, want %s and none", got, notes, want)
	}
	got, notes := train("native or nehalem", "--fault", kill)
	for _, part := range []string{"rounds differently", "node native (torch ", "node nehalem (torch "} {
		if !strings.Contains(notes, part) {
			t.Errorf("with other kernels: the notes %s lack %q", notes, part)
		}
	}
	if got == want {
		t.Error("the other kernels have not changed the model, so the warning is a false alarm")
	}

	loop := c.mustSucceed(t, absPath(t, "testdata", "kernels", "loop.yaml")).step(t, "train")
	if notes := string(loop.Outputs["notes"]); !strings.Contains(notes, "rounds differently") {
		t.Errorf("a custom loop with other kernels has the notes %s", notes)
	}
}
