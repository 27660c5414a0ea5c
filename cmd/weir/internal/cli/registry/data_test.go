package registry

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
)

// The extension selects the format, and every format holds the same records.
func TestSynthFormatFollowsExtension(t *testing.T) {
	dir := t.TempDir()
	var want *dataloader.Profile
	for _, name := range []string{"a.csv", "a.csv.gz", "a.csv.zst", "a.parquet"} {
		path := filepath.Join(dir, name)
		if _, err := run(t, "data", "synth", path, "--records", "3000", "--users", "50"); err != nil {
			t.Fatal(err)
		}
		p, err := dataloader.Inspect(t.Context(), source.Open, []string{path}, 0)
		if err != nil {
			t.Fatal(err)
		}
		if want == nil {
			want = p
		}
		if p.Records != 3000 || len(p.Columns) != 5 || p.Columns[0].Frequent[0] != want.Columns[0].Frequent[0] || *p.Columns[2].Numbers != *want.Columns[2].Numbers {
			t.Errorf("%s: %+v, want %+v", name, p, want)
		}
	}
	if _, err := run(t, "data", "synth", filepath.Join(dir, "a.tsv")); err == nil || !strings.Contains(err.Error(), "the file name must end in .csv, ") {
		t.Errorf("unsupported format: got %v", err)
	}
}

func TestFailedWriteKeepsExistingFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keep.csv")
	if err := os.WriteFile(path, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := run(t, "data", "synth", path, "--records", "0"); err == nil {
		t.Error("got no error for --records 0")
	}
	canceledCtx, cancel := context.WithCancel(t.Context())
	for name, c := range map[string]struct {
		ctx   context.Context
		write func(w io.Writer) error
	}{
		"an error": {t.Context(), func(w io.Writer) error {
			_, _ = io.WriteString(w, "half")
			return errors.New("broken")
		}},
		"an interrupt": {canceledCtx, func(w io.Writer) error {
			_, _ = io.WriteString(w, "half")
			cancel()
			_, err := io.WriteString(w, "of it")
			return err
		}},
	} {
		if err := replaceFile(c.ctx, path, c.write); err == nil {
			t.Errorf("%s passed", name)
		}
		entries, err := os.ReadDir(filepath.Dir(path))
		content, readErr := os.ReadFile(path)
		if err != nil || readErr != nil || len(entries) != 1 || string(content) != "precious" {
			t.Errorf("after %s: got files %v with content %q", name, entries, content)
		}
	}
}

func TestMain(m *testing.M) {
	os.Setenv("WEIR_CONTEXT", os.DevNull) // 'weir init' must not ask the developer's cluster.
	os.Unsetenv("WEIR_ADDR")
	m.Run()
}

// run executes a command line of 'weir data' or 'weir init' and returns its combined output.
func run(t *testing.T, args ...string) (string, error) {
	t.Helper()
	var out strings.Builder
	root := cmdline.NewGroup("weir", "", NewDataCommand(), NewInitCommand())
	root.PersistentFlags().String("team", "", "")
	root.SilenceUsage, root.SilenceErrors = true, true
	root.SetOut(&out)
	root.SetErr(&out)
	root.SetArgs(args)
	err := root.ExecuteContext(t.Context())
	return out.String(), err
}
