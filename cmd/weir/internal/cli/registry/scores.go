package registry

import (
	"context"
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
)

// addScores replaces the versions that runs have produced with copies that have their scores. Only a response about a
// single model has those.
func addScores(ctx context.Context, client weirv1.ControlClient, versions []*weirv1.ModelVersion) error {
	byModel := make(map[string]map[uint64]*weirv1.ModelVersion)
	for i, v := range versions {
		if v.RunId != "" && byModel[v.Model] == nil {
			response, err := client.ListModels(ctx, &weirv1.ListModelsRequest{Model: v.Model})
			if err != nil {
				return err
			}
			byModel[v.Model] = make(map[uint64]*weirv1.ModelVersion)
			for _, scored := range response.GetVersions() {
				byModel[v.Model][scored.Version] = scored
			}
		}
		if scored := byModel[v.Model][v.Version]; scored != nil {
			versions[i] = scored
		}
	}
	return nil
}

// formatScore returns the main metric of a version's run with its value.
func formatScore(v *weirv1.ModelVersion) string {
	if v.GetMetric() == "" {
		return "-"
	}
	text := fmt.Sprintf("%s %.5g", output.OneLine(v.GetMetric()), v.GetScore())
	if v.GetRefitOf() != "" {
		text += " before the refit"
	}
	return text
}
