package serve

import (
	"errors"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/model/runtime"
	"github.com/weir-ml/weir/model/foreign"
)

// While a model from elsewhere is loaded, its files are in memory beside what is made of them. A process that has no room for both would be
// killed, with all that it answers for.
func TestModelsFromElsewhereNeedRoomToBeLoaded(t *testing.T) {
	found, err := runtime.Inspect(t.Context(), "../model/onnx/testdata/torch-transformer-traced.onnx", "")
	if err != nil {
		t.Fatal(err)
	}
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	file, err := cas.In(store).PutFile(t.Context(), found.Paths[foreign.ONNXFile])
	if err != nil {
		t.Fatal(err)
	}
	found.Description.Files = map[string]cas.File{foreign.ONNXFile: file}
	exported, err := foreign.Register(t.Context(), store, "m", &found.Description)
	if err != nil {
		t.Fatal(err)
	}
	version := &weirv1.ServedVersion{Prefix: exported.Prefix, Digest: exported.Digest, Runtime: exported.Runtime}
	for times, fits := range map[int64]bool{1: false, 2: true} {
		s := newShelf(store, 4*(volumeBytes+times*file.Bytes)/3+2, runtime.Config{Store: store}) // A quarter is for requests.
		v, err := s.take(t.Context(), version, true)
		if isRefused := errors.As(err, new(*roomError)); isRefused == fits {
			t.Errorf("room for %d times its size: %v", times, err)
		}
		if err == nil {
			s.release(v)
		}
		s.close()
	}
}
