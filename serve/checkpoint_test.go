package serve_test

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/serve"
)

// commit stores a checkpoint of training job "RUN/train" in run 17. The model predicts the class winner.
func commit(t *testing.T, store blob.Store, version uint64, winner string) {
	t.Helper()
	b := newBundle(t, winner)
	b.Name, b.Training = "flats", "RUN/train"
	state := checkpoint.State{Training: b.Training, Lineage: 1, Version: version, Slots: [][]float32{b.Parameters}}
	part, err := checkpoint.WritePart(t.Context(), store, state, "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := checkpoint.Commit(t.Context(), store, checkpoint.Manifest{
		Training: b.Training, Lineage: 1, Version: version, ModelDigest: b.Digest, Numerics: kernel.Numerics,
		Created: time.Unix(0, 0).UTC(), Parts: []checkpoint.Part{part},
	}); err != nil {
		t.Fatal(err)
	}
	b.Digest = ""
	if err := reader.Describe(t.Context(), store, 17, 1, b); err != nil {
		t.Fatal(err)
	}
}

func TestCheckpointIsServedByName(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	commit(t, store, 400, "v1")
	commit(t, store, 500, "v1")
	p := serve.New(serve.Config{Store: store, Logger: slog.New(slog.DiscardHandler)})
	defer p.Close()
	for _, c := range []struct {
		model, name, point string
		code               int
		want               string
	}{
		{"", "flats", "17.1.400", http.StatusOK, `"checkpoint":"17.1.400"`},
		{"digits", "live", "17.train.1.500", http.StatusOK, `"model_version":"500"`},
		{"", "nobody", "17.1.400", http.StatusNotFound, "belongs to workflow flats"},
		{"", "flats", "17.1.450", http.StatusNotFound, "checkpoint 17.1.450 is not stored"},
		{"", "flats", "17.2.400", http.StatusNotFound, "checkpoint 17.2.400 not found"},
		{"", "flats", "18.1.400", http.StatusNotFound, "checkpoint 18.1.400 not found"},
	} {
		version := &weirv1.ServedVersion{Model: c.model, Point: c.point, Version: 400}
		if strings.HasSuffix(c.point, "500") {
			version.Version = 500
		}
		a := p.Answer(t.Context(), &protocol.Request{
			Deployment: c.name, Version: version, Method: http.MethodPost, Path: "infer", Header: protocol.Header{JSONBytes: -1}, Body: []byte(oneRecord),
		})
		if a.Code != c.code || !strings.Contains(string(a.Body), c.want) {
			t.Errorf("%s@%s: %d %s, want %d with %s", c.name, c.point, a.Code, a.Body, c.code, c.want)
		}
	}
}
