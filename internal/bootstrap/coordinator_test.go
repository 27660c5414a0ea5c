package bootstrap

import (
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/coordinator"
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
	if again, same := configure(); !again || same != secret {
		t.Error("a restart before the instructions were written lost them or changed the secret")
	}
	if err := markInstructionsWritten(filepath.Join(dir, "log")); err != nil {
		t.Fatal(err)
	}
	if again, same := configure(); again || same != secret {
		t.Error("a restart after the instructions were written repeats them or changed the secret")
	}
}

func TestProfileOfACoordinatorCanChange(t *testing.T) {
	t.Setenv("WEIR_TOKEN", "")
	dir := t.TempDir()
	for _, c := range []struct{ flag, want string }{{"", "local"}, {"lam", "lam"}, {"lan", "lan"}, {"", "lan"}} {
		cfg := coordinator.Config{Directory: dir, Storage: "file://" + dir, Profile: c.flag}
		if _, err := (Coordinator{Host: "127.0.0.1", Port: 7070}).Configure(t.Context(), &cfg); err != nil || cfg.Profile != c.want {
			t.Errorf("--profile %q means %q, want %q: %v", c.flag, cfg.Profile, c.want, err)
		}
	}
}
