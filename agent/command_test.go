package agent

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
)

func TestGangsGetTheVariablesOfTorchrun(t *testing.T) {
	t.Parallel()
	l := startWithStore(t)
	s, _ := l.accept(t)
	spec := commandTask("7/train/1/command/0/3", "sh", "-c", `echo "{\"got\": \"$ROLE_RANK $ROLE_WORLD_SIZE $TORCHELASTIC_RUN_ID `+
		`$TORCHELASTIC_RESTART_COUNT $GLOO_SOCKET_IFNAME\"}" > "$WEIR_OUTPUTS"`)
	spec.Gang, spec.Environment = &weirv1.GangPlace{Size: 4, LocalSize: 1, Nodes: 4}, map[string]string{"GLOO_SOCKET_IFNAME": "ib0"}
	s.sendOrder(t, nil, spec)
	if exit := s.exit(t, spec.TaskId); exit.GetOutputs()["got"] != `"0 4 7-train-1 2 ib0"` {
		t.Errorf("the command ended with %v", exit)
	}
}

func TestFilesBesideTheWorkDirectoryDoNotCollideWithThoseOfTheAgent(t *testing.T) {
	t.Parallel()
	l := startWithStore(t)
	s, _ := l.accept(t)
	names := []string{"checkpoints", "tickets", "interrupted-runs"}
	script := "for name in " + strings.Join(names, " ") + "; do mkdir -p ../$name && echo weights > ../$name/model.pt; done"
	spec := commandTask("7/train/1/command/0/1")
	spec.Config = commandSpec(t, map[string]any{"command": []string{"sh", "-c", script}, "files": map[string]string{"files": "."}}).Config
	spec.Edition, spec.Packs, spec.Folder = uint32(edition.Newest), true, new(weirv1.TaskFolder)
	s.sendOrder(t, nil, spec)
	exit := s.exit(t, spec.TaskId)
	for _, name := range names {
		if !strings.Contains(exit.GetOutputs()["notes"], "stored as _parent/"+name) {
			t.Errorf("../%s was not stored; the command ended with %v", name, exit)
		}
	}
}

func writeInput(t *testing.T, path, content string) *weirv1.InputFile {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	return &weirv1.InputFile{Path: path, Bytes: uint64(len(content)), Sha256: cas.Digest([]byte(content)), Modified: info.ModTime().UnixNano()}
}

func commandSpec(t *testing.T, config map[string]any) *weirv1.TaskSpec {
	t.Helper()
	encoded, err := json.Marshal(config)
	if err != nil {
		t.Fatal(err)
	}
	return &weirv1.TaskSpec{Role: weirv1.Role_ROLE_COMMAND, Config: string(encoded), Packs: true, Folder: new(weirv1.TaskFolder)}
}
