package bench

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/client"
)

func TestPeerWorkflowsAreValidOnRealAndGeneratedData(t *testing.T) {
	for _, job := range peerJobs {
		p := &peerBench{suite: newSuite(quickOptions("")), examples: t.TempDir(), warnings: io.Discard}
		example := filepath.Join(p.examples, job.data.example)
		if err := os.Mkdir(example, 0o700); err != nil {
			t.Fatal(err)
		}
		for _, generated := range []bool{true, false} {
			source, err := p.locate(job.data, t.TempDir())
			if err != nil || strings.HasPrefix(source.name, "generated") != generated {
				t.Fatalf("%s: the data is %q, %v; want generated: %t", job.name, source.name, err, generated)
			}
			files := map[string]string{"peers.yaml": source.workflow(job.settings)}
			for _, name := range job.data.files {
				files[name] = "fetched"
			}
			for name, content := range files {
				if err := os.WriteFile(filepath.Join(example, name), []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := client.Prepare(t.Context(), filepath.Join(example, "peers.yaml"), nil); err != nil {
				t.Errorf("%s on %s: %v", job.name, source.name, err)
			}
		}
	}
}

func TestMissingPeersAreReportedWithTheirInstallCommands(t *testing.T) {
	t.Setenv("WEIR_PYTHON", "false")
	_, err := Peers(t.Context(), quickOptions(""), t.TempDir(), io.Discard)
	for _, want := range []string{"'false -m pip install torch'", "'false -m pip install vowpalwabbit'"} {
		if err == nil || strings.Count(err.Error(), want) != 1 {
			t.Errorf("got %v, want %s once", err, want)
		}
	}
}

func TestPeersGetTestCategoriesAsIndexesOfTheTrainingSet(t *testing.T) {
	got := reindex([]uint32{2, 0, 1}, []uint64{20, 25, 30}, []uint64{10, 20, 30})
	if want := []uint32{2, 1, 3}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
