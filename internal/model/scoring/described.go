package scoring

import (
	"context"
	"fmt"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/model/runtime"
	"github.com/weir-ml/weir/model/foreign"
)

// Described completes an imported model with what only its description specifies: its digest, its cost, and its decision
// threshold, which need not be the registered one.
func Described(m Model, d *foreign.Description) (Model, error) {
	if d.Decision.Check(len(d.Signature.Classes)) != nil {
		return nil, fmt.Errorf("a decision threshold needs a model that names its two classes; specify 'classes' %s", runtime.NamingHint)
	}
	content, err := d.Marshal()
	if err != nil {
		return nil, err
	}
	info := m.Info()
	info.Digest, info.Decision, info.Cost = cas.Digest(content), d.Decision, d.Bytes()/4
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

func (d *described) Predict(ctx context.Context, b Batch) (Predictions, error) {
	p, err := d.Model.Predict(ctx, b)
	if decision := d.info.Decision; decision != nil {
		for row := range p.Classes {
			p.Classes[row] = int32(decision.ClassAt(p.Values[2*row+decision.Class]))
		}
	}
	return p, err
}
