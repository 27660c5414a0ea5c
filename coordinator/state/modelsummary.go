package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/proto"
)

// SummarizeModels returns one page of summaries of the models that match a request, sorted by name, and the total
// number of matches.
func (m *Machine) SummarizeModels(request *weirv1.ListModelsRequest) (found []*weirv1.ModelSummary, total uint64) {
	limit := cmp.Or(int(request.GetLimit()), 100)
	deployments := m.deploymentsByVersion()
	for _, name := range m.ModelNames() {
		if !strings.Contains(strings.ToLower(name), strings.ToLower(request.GetSearch())) || request.GetModel() != "" && name != request.Model {
			continue
		}
		if total++; name <= request.GetAfter() || len(found) == limit {
			continue
		}
		versions, base := m.modelVersions(name), m.base(KindModel, name)
		s := &weirv1.ModelSummary{
			Model: name, Versions: uint32(len(versions)), Team: teamName(base.GetTeam()), SharedWith: slices.Clone(base.GetSharedWith()),
		}
		for _, v := range versions {
			if v.Version > s.Newest.GetVersion() {
				s.Newest = v
			}
			for _, alias := range m.aliases(KindModel, name, v.Version) {
				s.Aliases = append(s.Aliases, fmt.Sprintf("%s %d", alias, v.Version))
			}
			s.Deployments = append(s.Deployments, deployments[modelNumber{name, v.Version}]...)
		}
		slices.Sort(s.Deployments)
		s.Deployments, s.Newest = slices.Compact(s.Deployments), proto.CloneOf(s.Newest)
		s.Newest.Team = s.Team
		m.hideOrigin(s.Newest)
		found = append(found, s)
	}
	return found, total
}

// deploymentsByVersion maps each model version to the deployments in which it is current, pending or the candidate.
func (m *Machine) deploymentsByVersion() map[modelNumber][]string {
	deployments := make(map[modelNumber][]string)
	for _, d := range m.visibleDeployments() {
		for _, version := range versionsOf(d) {
			deployments[version] = append(deployments[version], d.Name)
		}
	}
	return deployments
}
