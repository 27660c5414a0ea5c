package hyperparams

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

func TestRecordIsBoundedAndLoaded(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	objects, record := cas.New(store), make(Record)
	record.Set("lr", Parameter{Value: json.RawMessage("0.1")})
	record.Set("lr", Parameter{Value: json.RawMessage("0.5"), IsDefault: true})
	record.Set("eos", Parameter{Value: json.RawMessage(`"</s>"`), IsDefault: true})
	record.Set("long", Parameter{Value: json.RawMessage(strings.Repeat("1", maxValueBytes+1))})
	for i := range 2 * maxParameters {
		record.Set(fmt.Sprint(i), Parameter{Value: json.RawMessage("1")})
	}
	digest, err := record.Store(t.Context(), objects)
	if err != nil {
		t.Fatal(err)
	}
	other, err := objects.Put(t.Context(), []byte(`{"password": "of another team"}`))
	if err != nil {
		t.Fatal(err)
	}
	run := new(weirv1.Run)
	for _, digest := range []string{digest, other.Digest, cas.Digest([]byte("lost"))} {
		run.Steps = append(run.Steps, &weirv1.Step{Hyperparameters: &weirv1.Hyperparameters{Digest: digest}})
	}
	if err := new(Loader).Fill(t.Context(), objects, run); err != nil {
		t.Fatal(err)
	}
	got := run.Steps[0].Hyperparameters
	if v := got.Values; len(v) != maxParameters || v["lr"] != "0.1" || v["eos"] != `"</s>"` || v["long"] != "" || !slices.Equal(got.Defaults, []string{"eos"}) {
		t.Errorf("got %d values, lr %s, eos %s, and the defaults %v", len(v), v["lr"], v["eos"], got.Defaults)
	}
	if len(run.Steps[1].Hyperparameters.Values)+len(run.Steps[2].Hyperparameters.Values) > 0 {
		t.Errorf("an object that is no record has values: %v", run.Steps[1:])
	}
	Strip(run)
	if stripped := run.Steps[0].Hyperparameters; len(stripped.Values) > 0 || stripped.Digest != digest || len(got.Values) == 0 {
		t.Error("Strip must keep the digest, and leave the shared values alone")
	}
}
