package gc

import (
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/private"
)

func TestVerificationRecordsAreKeptAsLongAsTheirVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "mem://")
		file := cas.File{Name: "weights", Bytes: 10, Digest: c.put(1, 10)}
		description := &foreign.Description{Runtime: foreign.Kept, Files: map[string]cas.File{"weights": file}, Verification: []byte("{}")}
		exported, err := foreign.Register(t.Context(), c.store, "m", description)
		if err != nil {
			t.Fatal(err)
		}
		for _, versions := range [][]*weirv1.ModelVersion{{{Model: "m", Version: 1, Prefix: exported.Prefix, Digest: exported.Digest}}, nil} {
			c.state.Models = versions
			time.Sleep(testRetention + day)
			c.run(Prune)
			if kept := c.has(exported.Prefix + private.Verification); kept != (versions != nil) {
				t.Errorf("with the versions %v, the records are kept: %v", versions, kept)
			}
		}
	})
}

// Registering a model again must refresh the timestamp of its model.json. The test adds no version to the state, as if
// the pass had read the state just before the version was added, so only that timestamp protects the model.
func TestModelThatIsRegisteredAgainIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "mem://")
		file := cas.File{Name: "weights", Bytes: 10, Digest: c.put(1, 10)}
		register := func(name string) string {
			description := &foreign.Description{Runtime: foreign.Kept, Files: map[string]cas.File{"weights": file}}
			exported, err := foreign.Register(t.Context(), c.store, name, description)
			if err != nil {
				t.Fatal(err)
			}
			return exported.Prefix + "/model.json"
		}
		reregistered, abandoned := register("again"), register("abandoned")
		time.Sleep(testRetention + day)
		register("again")
		c.run(Prune)
		if !c.has(reregistered) || c.has(abandoned) {
			t.Errorf("kept the model that was registered again: %v; the abandoned one: %v", c.has(reregistered), c.has(abandoned))
		}
	})
}
