package imported

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/test/python"
)

func TestPythonTorchModelWithTiedWeightsAndTextPredictsAsInPyTorch(t *testing.T) {
	const text = "größer"
	interpreter, directory := python.With(t, "torch", "safetensors"), t.TempDir()
	t.Setenv("WEIR_PYTHON", interpreter)
	if err := os.CopyFS(directory, os.DirFS("testdata/torch")); err != nil {
		t.Fatal(err)
	}
	save := exec.CommandContext(t.Context(), interpreter, "net.py", text)
	save.Dir, save.Stderr = directory, t.Output()
	want, err := save.Output()
	if err != nil {
		t.Fatal(err)
	}
	found, err := Inspect(t.Context(), directory, "")
	if err != nil {
		t.Fatal(err)
	}
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	m, err := Load(t.Context(), Config{Store: store}, register(t, store, found))
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	data := append(binary.LittleEndian.AppendUint32(nil, uint32(len(text))), text...)
	got, err := m.Run(t.Context(), []protocol.Tensor{{Datatype: "BYTES", Shape: []int64{1, 1}, Data: data}})
	if err != nil || !bytes.Equal(got[0].Data, want) {
		t.Errorf("outputs %v, want the bytes %v; %v", got, want, err)
	}
}

func TestPythonTorchModelPreparesFilesAndReturnsStrings(t *testing.T) {
	interpreter, directory := python.With(t, "torch", "safetensors"), t.TempDir()
	t.Setenv("WEIR_PYTHON", interpreter)
	if err := os.CopyFS(directory, os.DirFS("testdata/prepared")); err != nil {
		t.Fatal(err)
	}
	const header = `{"scale":{"dtype":"F32","shape":[],"data_offsets":[0,4]}}`
	weights := binary.LittleEndian.AppendUint32(append(binary.LittleEndian.AppendUint64(nil, uint64(len(header))), header...), math.Float32bits(1))
	if err := os.WriteFile(filepath.Join(directory, "model.safetensors"), weights, 0o600); err != nil {
		t.Fatal(err)
	}
	found, err := Inspect(t.Context(), directory, "")
	if err != nil {
		t.Fatal(err)
	}
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	m, err := Load(t.Context(), Config{Store: store}, register(t, store, found))
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	run := func(content string) ([]protocol.Tensor, error) {
		data := append(binary.LittleEndian.AppendUint32(nil, uint32(len(content))), content...)
		return m.Run(t.Context(), []protocol.Tensor{{Datatype: "BYTES", Shape: []int64{1}, Data: data}})
	}
	if got, err := run("P5 1 1 255\n\xff"); err != nil || got[0].Values().Text(0) != "light" || got[1].Values().Text(0) != "255" {
		t.Errorf("outputs %v, error %v; want light and 255", got, err)
	}
	if _, err := run("text"); !errors.As(err, new(*protocol.StatusError)) || !strings.Contains(err.Error(), "not an image") {
		t.Errorf("a file that prepare rejects: got %v, want a client error", err)
	}

	if found.Description.Format == 3 {
		t.Error("an earlier release would serve the model without prepare and finish")
	}
	found.Description.Settings = nil // as an earlier release registers it
	if m, err = Load(t.Context(), Config{Store: store}, register(t, store, found)); err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if _, err := run("text"); err == nil || strings.Contains(err.Error(), "not an image") {
		t.Errorf("a model that was registered without prepare: got %v, want an error from forward", err)
	}
}

func TestExampleMustBeAFileOfTheModel(t *testing.T) {
	outside := filepath.Join(t.TempDir(), "outside.jpg")
	directory := filepath.Join(filepath.Dir(outside), "model")
	if err := errors.Join(os.WriteFile(outside, nil, 0o600), os.Mkdir(directory, 0o700), os.Symlink(outside, filepath.Join(directory, "link.jpg"))); err != nil {
		t.Fatal(err)
	}
	for _, example := range []string{"../outside.jpg", "link.jpg"} {
		manifest := `{"inputs": [{"name": "image", "datatype": "BYTES", "kind": "file", "example": "` + example + `"}]}`
		if err := os.WriteFile(filepath.Join(directory, TorchFile), []byte(manifest), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Inspect(t.Context(), directory, ""); err == nil || !strings.Contains(err.Error(), "not a regular file in the model's directory") {
			t.Errorf("%s: got %v", example, err)
		}
	}
}
