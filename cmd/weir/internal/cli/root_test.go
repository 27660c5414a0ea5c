package cli

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/cmd/weir/internal/bootstrap"
	"github.com/weir-ml/weir/internal/kernel"
)

func run(t *testing.T, args ...string) (string, error) {
	t.Helper()
	var out strings.Builder
	root := newRootCommand()
	root.SetOut(&out)
	root.SetErr(&out)
	root.SetArgs(args)
	err := root.ExecuteContext(t.Context())
	return out.String(), err
}

func TestVersionReportsSelectedKernels(t *testing.T) {
	original := kernel.ISA()
	defer func() {
		if err := kernel.SetISA(original); err != nil {
			t.Error(err)
		}
	}()
	t.Setenv("WEIR_CPU", "portable")
	if text, err := run(t, "version"); err != nil || !strings.Contains(text, " on portable)") {
		t.Errorf("%v: %s", err, text)
	}
	t.Setenv("WEIR_CPU", "sse")
	if _, err := run(t, "version"); err == nil || !strings.Contains(err.Error(), "WEIR_CPU: ") {
		t.Errorf("unknown kernel class: got %v", err)
	}
}

func TestCommandsWithTheirOwnClusterIgnoreTheTeam(t *testing.T) {
	for line, want := range map[string]bool{
		"dev": true, "quickstart": true, "bench kernel": true, "drill run --local": true, "drill run": false, "submit": false, "": false,
	} {
		cmd, flags, err := newRootCommand().Find(strings.Fields(line))
		if err == nil {
			err = cmd.ParseFlags(flags)
		}
		if err != nil || startsOwnCluster(cmd) != want {
			t.Errorf("weir %s: want %v, %v", line, want, err)
		}
	}
}

func TestPrecedenceOfFlagSources(t *testing.T) {
	for name, c := range map[string]struct {
		args                 []string
		variable, file, want string
	}{
		"flag":                {args: []string{"--from-run", "1"}, want: "1"},
		"variable":            {variable: "WEIR_SUBMIT_FROM_RUN", want: "2"},
		"file":                {file: "submit: {from-run: 3}", want: "3"},
		"flag beats variable": {args: []string{"--from-run", "1"}, variable: "WEIR_SUBMIT_FROM_RUN", want: "1"},
		"variable beats file": {variable: "WEIR_SUBMIT_FROM_RUN", file: "submit: {from-run: 3}", want: "2"},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "config.yaml")
			if err := os.WriteFile(path, []byte(c.file), 0o600); err != nil {
				t.Fatal(err)
			}
			t.Setenv("WEIR_CONFIG", path)
			if c.variable != "" {
				t.Setenv(c.variable, "2")
			}
			cmd, _, err := newRootCommand().Find([]string{"submit"})
			if err != nil {
				t.Fatal(err)
			}
			if err := cmd.ParseFlags(c.args); err != nil {
				t.Fatal(err)
			}
			if err := applySettings(cmd); err != nil {
				t.Fatal(err)
			}
			if got := cmd.Flags().Lookup("from-run").Value.String(); got != c.want {
				t.Errorf("--from-run is %q, want %q", got, c.want)
			}
		})
	}
}

func TestInvalidQuotaListsTheUnits(t *testing.T) {
	if _, err := run(t, "store", "quota", "speech", "1.5gb"); err == nil || !strings.Contains(err.Error(), "GB, TB, KiB") {
		t.Errorf("got %v", err)
	}
}

// A coordinator that joined with a token received the blob store credentials from the cluster, so they are not in its
// environment.
func TestRestoreUsesSavedStoreCredentials(t *testing.T) {
	for _, name := range []string{
		"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION", "AWS_DEFAULT_REGION", "AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_KEY", "AWS_SESSION_TOKEN",
	} {
		t.Setenv(name, "")
	}
	dir := t.TempDir()
	for name, value := range map[string]any{
		"coordinator.json": bootstrap.Record{ID: "c2", Storage: "file://" + filepath.Join(dir, "storage")},
		"storage.json":     map[string]string{"AWS_ACCESS_KEY_ID": "ours"},
	} {
		content, err := json.Marshal(value)
		if err := errors.Join(err, os.WriteFile(filepath.Join(dir, name), content, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := run(t, "admin", "restore", "--dir", dir); err == nil || !strings.Contains(err.Error(), "contains no Raft log") {
		t.Errorf("restoring an empty directory: got %v", err)
	}
	if key := os.Getenv("AWS_ACCESS_KEY_ID"); key != "ours" {
		t.Errorf("got access key %q, want the saved one", key)
	}
}

func TestRestoreFromTheStoreAsksForTheSecret(t *testing.T) {
	t.Setenv("WEIR_TOKEN", "")
	_, err := run(t, "admin", "restore", "--storage", "file://"+t.TempDir(), "--dir", filepath.Join(t.TempDir(), "new"))
	if err == nil || !strings.Contains(err.Error(), "requires the cluster secret") {
		t.Errorf("got %v", err)
	}
}

func TestVariableWithTheSynonymOfAFlagIsRefused(t *testing.T) {
	t.Setenv("WEIR_TOKEN_CREATE_RIGHT", "viewer")
	cmd, _, err := newRootCommand().Find([]string{"token", "create"})
	if err != nil {
		t.Fatal(err)
	}
	if err := applySettings(cmd); err == nil || !strings.Contains(err.Error(), "set WEIR_TOKEN_CREATE_ROLE") {
		t.Errorf("got %v, want the name of the right variable", err)
	}
	if err := flagError(cmd, cmd.ParseFlags([]string{"--right", "viewer"})); !strings.Contains(err.Error(), "did you mean --role?") {
		t.Errorf("got %v, want the name of the right flag", err)
	}
}
