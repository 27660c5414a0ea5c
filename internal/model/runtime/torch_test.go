package runtime

import (
	"bytes"
	"encoding/binary"
	"os"
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/serve/protocol"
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
