package agent

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/pyenv"
)

func TestDebugShellHidesTheOuterPip(t *testing.T) {
	outer := t.TempDir()
	if err := os.WriteFile(filepath.Join(outer, "pip"), []byte("#!/bin/sh\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	s := LocalStep{Environment: pyenv.Venv(t.TempDir()).Activate([]string{"PATH=" + outer})}
	if err := s.hidePip(filepath.Join(t.TempDir(), "guards")); err != nil {
		t.Fatal(err)
	}
	command := exec.Command("/bin/sh", "-c", "pip")
	command.Env = s.Environment
	if output, err := command.CombinedOutput(); err == nil || !strings.Contains(string(output), "use 'uv pip'") {
		t.Errorf("pip printed %q, with error %v", output, err)
	}
}

func TestDebugShellNotesMissingMLflowVariables(t *testing.T) {
	for config, want := range map[string]int{`{"mlflow":true}`: 1, `{"mlflow":false}`: 0, "": 0} {
		var s LocalStep
		s.checkMLflow(&weirv1.TaskSpec{Config: config})
		if len(s.Notes) != want {
			t.Errorf("%s: notes %q, want %d", config, s.Notes, want)
		}
	}
}
