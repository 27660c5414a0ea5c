package serve

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/imported/importedtest"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model/foreign"
)

// Loading an imported model needs memory for both its files and the parsed model. Without it, the process would be
// OOM-killed along with its other models.
func TestImportedModelReservesMemoryForLoading(t *testing.T) {
	found, err := imported.Inspect(t.Context(), "../model/onnx/testdata/torch-transformer-traced.onnx", "")
	if err != nil {
		t.Fatal(err)
	}
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	file, err := cas.New(store).PutFile(t.Context(), found.Paths[foreign.ONNXFile])
	if err != nil {
		t.Fatal(err)
	}
	found.Description.Files = map[string]cas.File{foreign.ONNXFile: file}
	exported, err := foreign.Register(t.Context(), store, "m", &found.Description)
	if err != nil {
		t.Fatal(err)
	}
	version := &weirv1.ServedVersion{Prefix: exported.Prefix, Digest: exported.Digest, Runtime: exported.Runtime}
	for factor, fits := range map[int64]bool{1: false, 2: true} {
		s := newModelCache(store, 4*(entryOverheadBytes+factor*file.Bytes)/3+2, imported.Config{Store: store}) // A quarter is reserved for requests.
		v, err := s.acquire(t.Context(), version, true)
		if isRejected := errors.As(err, new(*memoryError)); isRejected == fits {
			t.Errorf("with memory for %d times the model's size: %v", factor, err)
		}
		if err == nil {
			s.release(v)
		}
		s.close()
	}
}

func TestVersionWithADefectIsLoadedAndReported(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	exported := importedtest.RegisterDefective(t, store, "../model/onnx/testdata/scikit-forest.onnx")
	p := New(Config{Store: store, Logger: slog.New(slog.DiscardHandler)})
	defer p.Close()
	desired := &desiredVersion{version: &weirv1.ServedVersion{Prefix: exported.Prefix, Digest: exported.Digest, Runtime: exported.Runtime}}
	if desired.entry, err = p.cache.acquire(t.Context(), desired.version, false); err != nil {
		t.Fatal(err)
	}
	defer p.cache.release(desired.entry)
	if status := newReconciler(p).status(desired); status.Error != "" || !strings.Contains(status.Defect, "push the model again") {
		t.Errorf("the status is %v", status)
	}
}
