package sample

import (
	"fmt"

	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model"
)

// Summary describes a model's architecture, size and runtime for users. It returns "" if the spec is not supported.
func About(spec model.Spec, schema model.Schema) string {
	m, err := model.New(spec, schema)
	if err != nil { // The model is from a later release.
		return ""
	}
	size := humanize.Count(m.NumParameters()) + " parameters"
	p := spec.Program
	switch {
	case p != nil && p.Layout.Network != "" && p.Class != "":
		return fmt.Sprintf("The model is %s with %s. Weir runs it without Python.", p.Title(), size)
	case p != nil && p.Layout.Network != "":
		return fmt.Sprintf("The model is %s with %s. Weir runs it without the external program.", p.Title(), size)
	case p != nil:
		return fmt.Sprintf("The model is %s with %s, and runs alongside each serving process. Weir cannot run it natively: %s.", p.Title(), size, p.Layout.WhyNoNetwork())
	case len(spec.Layers) == 0:
		return fmt.Sprintf("The model is linear and has %s.", size)
	case len(spec.Layers) == 1:
		return fmt.Sprintf("The model has 1 hidden layer and %s.", size)
	}
	return fmt.Sprintf("The model has %d hidden layers and %s.", len(spec.Layers), size)
}
