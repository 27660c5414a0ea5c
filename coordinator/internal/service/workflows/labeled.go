package workflows

import (
	"context"
	"errors"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/labeling"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
)

// findLabeled resolves deployment:NAME to the files that the deployment has labeled so far. Only the deployment's own
// team can resolve the name.
func (n *nameResolver) findLabeled(name string) (value string, err error) {
	use := &weirv1.NameUse{Kind: string(workflow.DeploymentKind), Name: name, Written: "deployment:" + name}
	matches := func(other *weirv1.NameUse) bool { return other.Kind == use.Kind && other.Name == name }
	if i := slices.IndexFunc(n.used, matches); i >= 0 {
		return n.used[i].Value, nil
	}
	if i := slices.IndexFunc(n.known, matches); i >= 0 {
		n.used = append(n.used, n.known[i])
		return n.known[i].Value, nil
	}
	var d *weirv1.Deployment
	n.call.View(func(m *state.Machine) { d, err = stateview.FindDeployment(m, name) })
	if err != nil {
		return "", errors.New(strings.TrimPrefix(err.Error(), rules.ErrNotFound.Error()+": "))
	}
	ctx, cancel := context.WithTimeout(n.call.Context(), consensus.RPCTimeout)
	defer cancel()
	if use.Value, err = labeling.Snapshot(ctx, n.call.Blobs(), d); err != nil {
		return "", err
	}
	n.used = append(n.used, use)
	return use.Value, nil
}
