package modelspec_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/checkpoint/modelspec"
	"github.com/weir-ml/weir/model"
)

// All processes go by the first description, and none by one that the others could not read.
func TestFirstDescriptionThatCanBeReadCounts(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	write := func(numerics string) error {
		_, err := modelspec.Write(t.Context(), store, "k", modelspec.Description{Layout: model.Layout{Numerics: numerics}}, []float32{1})
		return err
	}
	if err := write(strings.Repeat("x", 64<<20)); err == nil {
		t.Error("a description was stored that is too long for its readers")
	}
	if err := errors.Join(write("first"), write("second")); err != nil {
		t.Fatal(err)
	}
	if d, err := modelspec.Read(t.Context(), store, "k"); err != nil || d.Layout.Numerics != "first" {
		t.Errorf("the others go by %q, %v", d.Layout.Numerics, err)
	}
}
