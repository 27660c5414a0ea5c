package workflows

import (
	"context"
	"errors"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// nameResolver resolves the registry names in a spec, each only once, and records the results for the run.
type nameResolver struct {
	call *call
	// known holds earlier resolutions, from the run being retried or its parent.
	known []*weirv1.NameUse
	// used holds the resolutions of the names in the spec.
	used []*weirv1.NameUse
	// triggers holds the workflow's triggers. A name that they wait for may have no version yet, and then resolves to
	// placeholderValue without being added to used.
	triggers []*weirv1.Start
}

// find implements workflow.Options.Names.
func (n *nameResolver) find(wantKind workflow.Kind, name workflow.Name) (string, error) {
	if wantKind == workflow.DeploymentKind {
		return n.findLabeled(name.Base)
	}
	kind := kindOf(wantKind)
	matches := func(use *weirv1.NameUse) bool { return use.Kind == kind && use.Written == name.String() }
	if i := slices.IndexFunc(n.used, matches); i >= 0 {
		return n.value(n.used[i])
	}
	var use *weirv1.NameUse
	var err error
	if i := slices.IndexFunc(n.known, matches); i >= 0 {
		use = n.known[i]
	} else {
		n.call.View(func(m *state.Machine) { use, err = m.Find(kind, name) })
	}
	if err != nil {
		if slices.ContainsFunc(n.triggers, func(s *weirv1.Start) bool { return isTriggeredBy(s, kind, name.Base) }) {
			return placeholderValue, nil
		}
		return "", errors.New(strings.TrimPrefix(err.Error(), rules.ErrNotFound.Error()+": "))
	}
	n.used = append(n.used, use)
	return n.value(use)
}

// value returns the value of a resolved name. A workflow is needed for compiling, so it is loaded from the blob store.
func (n *nameResolver) value(use *weirv1.NameUse) (string, error) {
	if use.Kind != access.KindWorkflow {
		return use.Value, nil
	}
	ctx, cancel := context.WithTimeout(n.call.Context(), consensus.RPCTimeout)
	defer cancel()
	return cas.New(n.call.Blobs()).Resolve(ctx, use.Value)
}

// kindOf maps a value type to the kind of registry name that can supply it.
func kindOf(kind workflow.Kind) string {
	switch kind {
	case workflow.File, workflow.Records:
		return access.KindData
	case workflow.WorkflowKind:
		return access.KindWorkflow
	}
	return access.KindModel
}

// placeholderValue stands for a model or dataset that does not exist. Every setting that accepts a name accepts it.
const placeholderValue = `{"$file":"later","bytes":0,"object":""}`

// isTriggeredBy reports whether start triggers on a new version of the given model or dataset.
func isTriggeredBy(start *weirv1.Start, kind, base string) bool {
	triggerName := start.GetData()
	if kind == access.KindModel {
		triggerName = start.GetModel()
	}
	name, ok := workflow.ParseName(triggerName)
	return triggerName == base || (ok && name.Base == base)
}
