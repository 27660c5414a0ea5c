package agent

import (
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/test/python"
)

func TestPythonEnvironmentIsBuiltInTheSandbox(t *testing.T) {
	interpreter, wheels := python.With(t, "uv"), publicDir(t)
	if !uid.IsPublic(interpreter) {
		t.Skip("needs an interpreter that all users can run")
	}
	python.Wheel(t, wheels, "tool", "1.0")
	s, store := startSandboxed(t, process.Local{}, func(cfg *Config) {
		cfg.Cache = filepath.Join(publicDir(t), "cache")
		cfg.Environment = append(cfg.Environment, "WEIR_PYTHON="+interpreter, "PIP_NO_INDEX=1", "PIP_FIND_LINKS="+wheels)
	})
	lock := []byte(`{"format": 1, "requirements": "tool==1.0"}`)
	store.Store = newMemStore(t) // for reads
	if _, err := cas.New(store.Store).Put(t.Context(), lock); err != nil {
		t.Fatal(err)
	}
	for _, run := range []string{"builds", "reuses"} {
		spec := commandTask(run+"/s/1/command/0/1", "python3", "-c", "import os, tool; assert not os.access(tool.__file__, os.W_OK)")
		spec.PythonLock = &weirv1.Content{Digest: cas.Digest(lock)}
		s.sendOrder(t, nil, spec)
		if exit := s.exit(t, spec.TaskId).GetExit(); exit.GetCode() != 0 {
			t.Errorf("run %s: %v", run, exit)
		}
	}
}
