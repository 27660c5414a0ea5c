package bootstrap

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/blob"
)

func TestInstructionsAreWrittenOnce(t *testing.T) {
	t.Setenv("WEIR_TOKEN", "")
	dir := t.TempDir()
	configure := func() (needsInstructions bool, token string) {
		t.Helper()
		cfg := coordinator.Config{Directory: filepath.Join(dir, "log"), Storage: "file://" + dir}
		needsInstructions, err := Coordinator{Host: "127.0.0.1", Port: 7070}.Configure(t.Context(), &cfg)
		if err != nil {
			t.Fatal(err)
		}
		return needsInstructions, cfg.Token
	}
	needsInstructions, secret := configure()
	if !needsInstructions || secret == "" {
		t.Fatalf("got secret %q, needsInstructions %v; want a secret and true", secret, needsInstructions)
	}
	if needsInstructions, token := configure(); !needsInstructions || token != secret {
		t.Error("a restart before the instructions were written lost them or changed the secret")
	}
	if err := markInstructionsWritten(filepath.Join(dir, "log")); err != nil {
		t.Fatal(err)
	}
	if needsInstructions, token := configure(); needsInstructions || token != secret {
		t.Error("a restart after the instructions were written repeats them or changed the secret")
	}
}

func TestProfileOfACoordinatorCanChange(t *testing.T) {
	t.Setenv("WEIR_TOKEN", "")
	dir := t.TempDir()
	// "lam" is a mistyped profile, which the next start corrects.
	for _, c := range []struct{ flag, want string }{{"", "local"}, {"lam", "lam"}, {"lan", "lan"}, {"", "lan"}} {
		cfg := coordinator.Config{Directory: dir, Storage: "file://" + dir, Profile: c.flag}
		if _, err := (Coordinator{Host: "127.0.0.1", Port: 7070}).Configure(t.Context(), &cfg); err != nil || cfg.Profile != c.want {
			t.Errorf("--profile %q means %q, want %q: %v", c.flag, cfg.Profile, c.want, err)
		}
	}
}

func TestDefaultStorageIsInTheClusterDirectory(t *testing.T) {
	for _, name := range []string{"plain", "with space", "C#", "a%20b", "100%", "a?b", "a?", `[x]\y`, "é", "line\nbreak"} {
		directory := filepath.Join(t.TempDir(), name)
		url, warning := DefaultStorage(directory, directory)
		if err := CheckStorage(t.Context(), url); err != nil || warning != "" || !blob.IsStore(filepath.Join(directory, "storage")) {
			t.Errorf("%q: the store %s is somewhere else: %v %s", name, url, err, warning)
		}
	}
}

// A store is misplaced if it was created through a URL in which the directory's special characters were not escaped.
func TestMisplacedStoreStaysInUse(t *testing.T) {
	for name, misplaced := range map[string]string{"job#1/dev": "job", "a%20b": "a b/storage"} {
		root := t.TempDir()
		directory, misplaced := filepath.Join(root, name), filepath.Join(root, misplaced)
		intended := filepath.Join(directory, "storage")
		expect := func(stage, want string) {
			t.Helper()
			url, warning := DefaultStorage(directory, directory)
			if got, _ := blob.DirectoryOf(url); got != want || strings.Contains(warning, misplaced) != (want == misplaced) {
				t.Errorf("%s, %s: got %s with warning %q, want %s", name, stage, got, warning, want)
			}
		}
		if err := CheckStorage(t.Context(), "file://"+intended); err != nil { // as earlier releases did
			t.Fatal(err)
		}
		expect("new cluster beside another one's store", intended)
		if err := os.MkdirAll(directory, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(directory, "log.db"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		expect("existing cluster", misplaced)
		if err := os.CopyFS(intended, os.DirFS(misplaced)); err != nil {
			t.Fatal(err)
		}
		expect("after the move", intended)
	}
}
