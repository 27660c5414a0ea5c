package scoring

import (
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model/foreign"
)

// Described completes the Info of an imported model with the properties that only its description specifies.
func Described(m Model, d *foreign.Description) (Model, error) {
	content, err := d.Marshal()
	if err != nil {
		return nil, err
	}
	info := m.Info()
	info.Digest, info.Decision, info.Cost = cas.Digest(content), d.Signature.Decision, d.Bytes()/4
	info.UnlistedClasses = len(info.Classes) != len(d.Signature.Classes)
	isNumber := func(class string) bool { return strings.Trim(class, "-.0123456789") == "" } // It could be mistaken for an ID.
	info.HasClassIDs = d.Runtime == foreign.Transformers && info.Classes != nil && !slices.ContainsFunc(info.Classes, isNumber)
	if d.Runtime == foreign.Trees {
		info.Cost = d.Bytes() / 32 // A record visits few of the nodes.
	}
	return &described{m, info}, nil
}

type described struct {
	Model
	info Info
}

func (d *described) Info() Info { return d.info }
