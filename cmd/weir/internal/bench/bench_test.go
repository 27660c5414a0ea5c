package bench

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow"
)

// TestMain lets the test binary re-execute itself as a benchmark task.
func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[2] == "task" {
		if err := Task(context.Background(), os.Args[3], os.Getenv("WEIR_STORAGE"), os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

func startSelf(ctx context.Context, arguments ...string) *exec.Cmd {
	return exec.CommandContext(ctx, os.Args[0], arguments...)
}

// check verifies that rows are well formed. It does not assert on performance.
func check(t *testing.T, rows []Row, err error, want int) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	if len(rows) != want {
		t.Errorf("%d rows, want %d", len(rows), want)
	}
	names := make(map[string]bool)
	for _, row := range rows {
		if names[row.Name] {
			t.Errorf("two rows have the name %s", row.Name)
		}
		names[row.Name] = true
		c := row.Conditions
		if !(row.Value > 0 && row.Reference > 0 && row.Ratio == row.Value/row.Reference) || row.Unit == "" {
			t.Errorf("a row is not well formed: %+v", row)
		}
		if c.Reference == "" || c.Clock == "" || c.Repeats < 1 || c.Cores < 1 || c.Kernels == "" || c.Weir != "test" || c.Go == "" {
			t.Errorf("%s lacks some of its conditions: %+v", row.Name, c)
		}
	}
}

// quickOptions returns options with the smallest possible time budget.
func quickOptions(filter string) Options {
	return Options{Seconds: 1e-9, Only: filter, Version: "test", Weir: startSelf}
}

func TestRowsAreWellFormed(t *testing.T) {
	for name, test := range map[string]struct {
		bench func(context.Context, Options) ([]Row, error)
		only  string
		want  int
	}{
		"kernel":  {Kernel, "a", 3},
		"gemm":    {Kernel, "gemm/64x", 2},
		"data":    {Data, "", 4},
		"dense":   {Servers, "1MiB", 3},
		"sparse":  {Servers, "sparse", 3},
		"pull":    {Servers, "pull", 9},
		"queue":   {Queue, "", 4},
		"serving": {Serving, "", 8},
		"train":   {func(ctx context.Context, o Options) ([]Row, error) { return Train(ctx, o) }, "logistic", 3},
	} {
		t.Run(name, func(t *testing.T) {
			rows, err := test.bench(t.Context(), quickOptions(test.only))
			check(t, rows, err, test.want)
		})
	}
}

func TestModelParallelIsComparedWithUnsharded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pictures.csv")
	if err := writeImages(path, 1000); err != nil {
		t.Fatal(err)
	}
	data, err := describeImages(t.Context(), path, 0.1)
	if err != nil {
		t.Fatal(err)
	}
	rows, err := Train(t.Context(), quickOptions(""), Workload{Name: "small", Config: workflow.TrainConfig{
		Data: data, Batch: 32, Replicas: 2, Partitions: 4, Workers: 3, Servers: 2, Optimizer: optim.Spec{Name: "sgd", Rate: 0.01},
		ModelParallel: model.Parallel{Shards: 2, Split: model.SplitLayers},
	}})
	check(t, rows, err, 5)
}
