package bootstrap

import (
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/coordinator"
)

func TestFirstStepsAreToldOnce(t *testing.T) {
	t.Setenv("WEIR_TOKEN", "")
	folder := t.TempDir()
	settle := func() (founded bool, token string) {
		t.Helper()
		cfg := coordinator.Config{Directory: filepath.Join(folder, "log"), Storage: "file://" + folder}
		founded, err := Coordinator{Host: "127.0.0.1", Port: 7070}.Configure(t.Context(), &cfg)
		if err != nil {
			t.Fatal(err)
		}
		return founded, cfg.Token
	}
	founded, secret := settle()
	if !founded || secret == "" {
		t.Fatalf("a cluster with the secret %q was founded: %v", secret, founded)
	}
	if again, same := settle(); !again || same != secret {
		t.Error("who was told nothing before the coordinator died hears nothing after it")
	}
	if err := markInstructionsWritten(filepath.Join(folder, "log")); err != nil {
		t.Fatal(err)
	}
	if again, same := settle(); again || same != secret {
		t.Error("another admin is made when the text was deleted")
	}
}

func TestProfileOfACoordinatorCanChange(t *testing.T) {
	t.Setenv("WEIR_TOKEN", "")
	folder := t.TempDir()
	for _, c := range []struct{ flag, want string }{{"", "local"}, {"lam", "lam"}, {"lan", "lan"}, {"", "lan"}} {
		cfg := coordinator.Config{Directory: folder, Storage: "file://" + folder, Profile: c.flag}
		if _, err := (Coordinator{Host: "127.0.0.1", Port: 7070}).Configure(t.Context(), &cfg); err != nil || cfg.Profile != c.want {
			t.Errorf("--profile %q means %q, want %q: %v", c.flag, cfg.Profile, c.want, err)
		}
	}
}
