package serve_test

import (
	"fmt"
	"io"
	"path"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve"
)

// write stores a model that predicts the class "v<version>".
func (r *replica) write(version uint64) *weirv1.ServedVersion {
	r.t.Helper()
	b := newBundle(r.t, fmt.Sprintf("v%d", version))
	description, weights, err := b.Marshal()
	if err != nil {
		r.t.Fatal(err)
	}
	v := &weirv1.ServedVersion{Model: "shapes", Version: version, Prefix: fmt.Sprintf("models/shapes/%d", version), Digest: b.Digest}
	for name, content := range map[string][]byte{model.DescriptionFile: description, model.WeightsFile: weights} {
		if err := r.store.Put(r.t.Context(), path.Join(v.Prefix, name), content); err != nil {
			r.t.Fatal(err)
		}
	}
	return v
}

// setModels sends the desired versions and waits for the given number of statuses, which it returns by
// "deployment@version".
func (r *replica) setModels(held *weirv1.HeldModels, statuses int) map[string]*weirv1.HeldStatus {
	r.t.Helper()
	r.session.orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Held{Held: held}}
	reported := make(map[string]*weirv1.HeldStatus)
	for len(reported) < statuses {
		select {
		case status := <-r.session.statuses:
			for _, m := range status.GetModels() {
				reported[fmt.Sprintf("%s@%d", m.GetDeployment(), m.GetVersion())] = m
			}
		case <-time.After(testTimeout):
			r.t.Fatalf("timed out after the statuses %v", reported)
		}
	}
	return reported
}

// predictModel sends a record to a model or version, and returns the response's status and body.
func (r *replica) predictModel(name string) string {
	r.t.Helper()
	response, err := r.client.Post("http://"+r.address+"/v2/models/"+name+"/infer", "", strings.NewReader(oneRecord))
	if err != nil {
		r.t.Fatal(err)
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		r.t.Fatal(err)
	}
	return response.Status + " " + string(content)
}

func TestProcessServesManyModels(t *testing.T) {
	r := start(t, serve.Config{})
	one, two, three := r.write(1), r.write(2), r.write(3)
	absent := &weirv1.ServedVersion{Model: "shapes", Version: 9, Prefix: "models/shapes/9"}
	reported := r.setModels(&weirv1.HeldModels{Models: []*weirv1.HeldModel{
		{Deployment: "a", Versions: []*weirv1.ServedVersion{one}}, {Deployment: "b", Versions: []*weirv1.ServedVersion{two, absent}},
	}}, 3)
	if m := reported["a@1"]; m.GetError() != "" || m.GetDigest() != one.Digest || m.GetMemoryBytes() == 0 {
		t.Errorf("status of a: %v", m)
	}
	if m := reported["b@9"]; !strings.Contains(m.GetError(), "models/shapes/9") {
		t.Errorf("status of a version without files: %v", m)
	}
	for name, want := range map[string]string{"a": `"v1"`, "b": `"v2"`, "a/versions/1": `"v1"`, "b/versions/1": "404 ", "c": "404 "} {
		if got := r.predictModel(name); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
	// The next version first serves only requests that specify it, and then becomes the default.
	r.setModels(&weirv1.HeldModels{OnlyChanges: true, Models: []*weirv1.HeldModel{{Deployment: "a", Versions: []*weirv1.ServedVersion{one, three}}}}, 2)
	for name, want := range map[string]string{"a": `"v1"`, "a/versions/3": `"v3"`, "b": `"v2"`} {
		if got := r.predictModel(name); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
	r.setModels(&weirv1.HeldModels{OnlyChanges: true, Gone: []string{"b"}, Models: []*weirv1.HeldModel{{Deployment: "a", Versions: []*weirv1.ServedVersion{three}}}}, 1)
	for name, want := range map[string]string{"a": `"v3"`, "a/versions/1": `"v1"`, "b": "404 "} {
		if got := r.predictModel(name); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}
