package models

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/workflow"
)

// workingCopiesTimeout bounds how long the blob store can delay the response to a deployment that is already committed.
const workingCopiesTimeout = 2 * time.Second

// workingCopies returns the code that deployed versions imported when they were created, but do not contain.
func (c *call) workingCopies(ctx context.Context, deploys *weirv1.Deploys) (copies []*weirv1.WorkingCopy) {
	ctx, cancel := context.WithTimeout(ctx, workingCopiesTimeout)
	defer cancel()
	seen := make(map[string]bool) // by prefix
	for _, deploying := range deploys.GetDeployments() {
		var config workflow.DeployConfig
		if json.Unmarshal([]byte(deploying.GetConfig()), &config) != nil || config.Model.Point != "" || seen[config.Model.Prefix] || ctx.Err() != nil {
			continue
		}
		seen[config.Model.Prefix] = true
		var version *weirv1.ModelVersion
		c.View(func(m *state.Machine) {
			version = proto.CloneOf(m.ModelVersion(config.Model.Name, config.Model.Version))
		})
		for _, found := range c.workingCopiesOf(ctx, version) {
			if !slices.ContainsFunc(copies, func(other *weirv1.WorkingCopy) bool { return proto.Equal(other, found) }) {
				copies = append(copies, found)
			}
		}
	}
	return copies
}

// workingCopiesOf returns the working copies of an imported PyTorch model, or of the modules that a version's run trained.
func (c *call) workingCopiesOf(ctx context.Context, version *weirv1.ModelVersion) (copies []*weirv1.WorkingCopy) {
	switch {
	case version.GetRuntime() == foreign.Torch:
		d, err := foreign.Read(ctx, c.Blobs(), version.Prefix)
		if err != nil {
			return nil // The deployment reports a model that cannot be read.
		}
		for _, found := range d.WorkingCopies {
			copies = append(copies, &weirv1.WorkingCopy{Module: found.Module, Path: found.Path, Fingerprint: found.Fingerprint})
		}
	case version.GetRunId() != "":
		run, _ := c.runs().Load(ctx, version.RunId) // It may have been removed.
		for _, step := range run.GetSteps() {
			if workflow.ClassOf(step) != "" {
				copies = append(copies, step.WorkingCopies...)
			}
		}
	}
	return copies
}
