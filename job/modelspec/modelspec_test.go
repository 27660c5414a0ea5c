package modelspec_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/job/modelspec"
	"github.com/weir-ml/weir/model"
)

// The first description wins, unless it is too large for readers to load.
func TestFirstValidDescriptionWins(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	write := func(numerics string) error {
		_, err := modelspec.Write(t.Context(), store, "k", modelspec.Description{Layout: model.Layout{Numerics: numerics}}, []float32{1})
		return err
	}
	if err := write(strings.Repeat("x", 64<<20)); err == nil {
		t.Error("Write accepted a description that is too large to read")
	}
	if err := errors.Join(write("first"), write("second")); err != nil {
		t.Fatal(err)
	}
	if d, err := modelspec.Read(t.Context(), store, "k"); err != nil || d.Layout.Numerics != "first" {
		t.Errorf("Read returned %q, %v; want the first description", d.Layout.Numerics, err)
	}
}
