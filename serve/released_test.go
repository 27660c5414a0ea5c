package serve_test

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"path"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve"
)

// A model exported by the first release (commit fb8299c) must return byte-identical responses. The requests spell
// values in ways that later editions interpret differently. The test data alternates request lines with that release's
// responses.
func TestFirstReleaseModelResponsesAreUnchanged(t *testing.T) {
	r := start(t, serve.Config{})
	for _, name := range []string{model.DescriptionFile, model.WeightsFile} {
		content, err := os.ReadFile(path.Join("testdata/released", name))
		if err != nil {
			t.Fatal(err)
		}
		if err := r.store.Put(t.Context(), path.Join("models/trips/1", name), content); err != nil {
			t.Fatal(err)
		}
	}
	if status := r.assign("trips", 1, "models/trips/1"); status.GetError() != "" {
		t.Fatalf("not loaded: %v", status)
	}
	content, err := os.ReadFile("testdata/released/answers.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	lines := bytes.Split(bytes.TrimSpace(content), []byte("\n"))
	for i := 0; i+1 < len(lines); i += 2 {
		response, err := r.client.Post("http://"+r.address+"/v2/models/shapes/infer", "application/json", bytes.NewReader(lines[i]))
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(response.Body)
		if err != nil || response.Body.Close() != nil {
			t.Fatal(err)
		}
		if want := lines[i+1]; response.StatusCode != http.StatusOK || !bytes.Equal(bytes.TrimSpace(body), edit.First(want, `"trips"`, `"shapes"`)) {
			t.Errorf("request %s\ngot  %s\nwant %s", lines[i], body, want)
		}
	}
}
