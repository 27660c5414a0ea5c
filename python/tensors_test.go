package python_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

func flatten(value any) (flat []any) {
	list, isList := value.([]any)
	if !isList {
		return []any{value}
	}
	for _, element := range list {
		flat = append(flat, flatten(element)...)
	}
	return flat
}

func TestPythonClientSendsTensorsOfAnyRank(t *testing.T) {
	interpreter := python.With(t, "numpy")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			_, _ = io.WriteString(w, `{"inputs": [{"name": "x", "shape": [-1, -1]}]}`)
			return
		}
		var request struct{ Inputs []map[string]any }
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			t.Error(err)
			return
		}
		output := map[string]any{"name": "y", "shape": request.Inputs[0]["shape"], "data": flatten(request.Inputs[0]["data"])}
		_ = json.NewEncoder(w).Encode(map[string]any{"model_name": "m", "model_version": "1", "outputs": []any{output}})
	}))
	defer server.Close()
	command := exec.CommandContext(t.Context(), interpreter, "testdata/tensors.py", server.URL)
	command.Env = append(os.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	if output, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, output)
	}
}

func TestPythonClientReadsPathsOnlyForFileInputs(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet { // The model's name is the kind of its input.
			_, _ = fmt.Fprintf(w, `{"inputs": [{"name": "x", "parameters": {"kind": %q}}]}`, path.Base(r.URL.Path))
			return
		}
		var request struct{ Inputs []any }
		_ = json.NewDecoder(r.Body).Decode(&request) // The script checks the echo.
		_ = json.NewEncoder(w).Encode(map[string]any{"model_name": "m", "model_version": "1", "outputs": request.Inputs})
	}))
	defer server.Close()
	const script = `
import base64, pathlib, sys, weir.client
client, file = weir.client.Client(sys.argv[1]), pathlib.Path("setup.py")
for records in file, [file], {"x": [file]}, [{"x": file}]:
    assert list(client.predict("file", records).values()) == [[base64.b64encode(file.read_bytes()).decode()]], records
assert client.predict("text", {"x": file})["x"] == ["setup.py"]
try:
    client.predict("raw_text", [file])
    sys.exit("a path was sent as a text")
except TypeError:
    pass
`
	command := exec.CommandContext(t.Context(), python.With(t), "-c", script, server.URL)
	command.Env = append(os.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	if output, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, output)
	}
}
