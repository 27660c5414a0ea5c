package bench

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
)

func TestPeerWorkflowsAreValidOnRealAndGeneratedData(t *testing.T) {
	for _, job := range allPeerJobs() {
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
			files := map[string]string{"peers.yaml": source.workflow(job, defaultLayout), "separate.yaml": source.workflow(job, separateLayout)}
			for _, name := range job.data.files {
				files[name] = "fetched"
			}
			for name, content := range files {
				if err := os.WriteFile(filepath.Join(example, name), []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			for _, name := range []string{"peers.yaml", "separate.yaml"} {
				if _, err := client.Prepare(t.Context(), filepath.Join(example, name), nil); err != nil {
					t.Errorf("%s on %s: %s: %v", job.name, source.name, name, err)
				}
			}
		}
	}
}

func TestLongPeerRowsMustBeSelectedExplicitly(t *testing.T) {
	for only, want := range map[string]string{
		"logistic":               "logistic logistic/earlier",
		"small":                  "small small/earlier small/separate small/separate/earlier",
		"small/separate/earlier": "small/separate/earlier",
		"small/long":             "small/long small/long/earlier",
		"wide/earlier,deep/long": "deep/long deep/long/earlier wide/earlier",
	} {
		options := quickOptions(only)
		options.Earlier = new(Release)
		p := &peerBench{suite: newSuite(options)}
		var rows []string
		for _, job := range allPeerJobs() {
			for _, runs := range p.selectLayouts(job) {
				row := strings.SplitN(job.name, "/", 3)[2] + runs.layout.suffix
				if runs.withPeer {
					rows = append(rows, row)
				}
				if runs.withEarlier {
					rows = append(rows, row+earlierSuffix)
				}
			}
		}
		if got := strings.Join(rows, " "); got != want {
			t.Errorf("--only %s: got %q, want %q", only, got, want)
		}
	}
}

func TestTaskCheckAcceptsAJobWithoutServers(t *testing.T) {
	worker := &weirv1.Task{Role: weirv1.Role_ROLE_WORKER, Incarnation: 1}
	run := &weirv1.Run{Steps: []*weirv1.Step{{Name: "train", Tasks: []*weirv1.Task{worker}}}}
	if err := (networkJob{}).checkTasks(run, ""); err != nil {
		t.Error(err)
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
