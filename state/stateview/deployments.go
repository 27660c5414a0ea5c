package stateview

import (
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow/notify"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
)

// DeploymentNames returns the sorted names of all deployments.
func DeploymentNames(m *state.Machine) []string {
	all := m.VisibleDeployments()
	names := make([]string, len(all))
	for i, d := range all {
		names[i] = d.Name
	}
	return names
}

// Deployments returns the named deployment, or all deployments if name is empty.
func Deployments(m *state.Machine, name string) []*weirv1.Deployment {
	if d := m.DeploymentByName(name); d != nil {
		return []*weirv1.Deployment{proto.CloneOf(d)}
	}
	return rules.CloneMatching(m.VisibleDeployments(), func(d *weirv1.Deployment) bool { return name == "" })
}

// maxListed is how many deployments fit into one response.
const maxListed = 5000

// ListDeployments returns one page of the deployments that match a request, sorted by name, and the total number of
// matches.
func ListDeployments(m *state.Machine, request *weirv1.ListDeploymentsRequest) (found []*weirv1.Deployment, total uint64) {
	all := m.VisibleDeployments()
	if name := request.GetName(); name != "" {
		all = nil
		if d := m.DeploymentByName(name); d != nil {
			all = []*weirv1.Deployment{d}
		}
	}
	pageSize := maxListed
	if limit := int(request.GetLimit()); limit > 0 {
		pageSize = min(pageSize, limit)
	}
	for _, d := range all {
		if request.GetChange() != 0 && !slices.ContainsFunc(d.Notes, func(n *weirv1.DeploymentNote) bool {
			return n.Change == request.Change && (request.What == "" || n.What == request.What)
		}) {
			continue
		}
		total++
		if d.Name > request.GetAfter() && len(found) < pageSize {
			found = append(found, proto.CloneOf(d))
		}
	}
	return found, total
}

// FindDeployment returns the named deployment. If it does not exist, the error suggests alternatives.
func FindDeployment(m *state.Machine, name string) (*weirv1.Deployment, error) {
	if d := m.DeploymentByName(name); d != nil {
		return proto.CloneOf(d), nil
	}
	return nil, fmt.Errorf("%w: there is no deployment %q%s", rules.ErrNotFound, name, rules.Suggest(name, DeploymentNames(m)))
}

// CreationTimes returns when each deployment was created, by name.
func CreationTimes(m *state.Machine) map[string]time.Time {
	times := make(map[string]time.Time, len(m.VisibleDeployments()))
	for _, d := range m.VisibleDeployments() {
		times[d.Name] = d.CreatedAt.AsTime()
	}
	return times
}

// CreationTime returns when a deployment was created, or the zero time if there is none of that name.
func CreationTime(m *state.Machine, name string) time.Time {
	if d := m.DeploymentByName(name); d != nil {
		return d.CreatedAt.AsTime()
	}
	return time.Time{}
}

// Autoscaled returns the deployments that have a range of replicas.
func Autoscaled(m *state.Machine) (found []deploy.Autoscaled) {
	for _, d := range m.VisibleDeployments() {
		if d.MostReplicas > d.LeastReplicas {
			found = append(found, deploy.Autoscaled{Name: d.Name, Least: d.LeastReplicas, Most: d.MostReplicas, Replicas: d.Replicas})
		}
	}
	return found
}

// LabeledDeployments returns the deployments that have labels, or had them and may still have open windows.
func LabeledDeployments(m *state.Machine) []*weirv1.Deployment {
	return rules.CloneMatching(m.VisibleDeployments(), func(d *weirv1.Deployment) bool { return d.Settings.GetLabeled() })
}

// DriftAlerts returns, for each deployment that would notify of drift now, the alert without its cause.
func DriftAlerts(m *state.Machine, now time.Time) (alerts []*weirv1.DeploymentCondition) {
	for _, d := range m.VisibleDeployments() {
		if len(d.Settings.GetNotify()) == 0 {
			continue
		}
		if alert := (&weirv1.DeploymentCondition{Deployment: d.Name, Event: notify.Drift, Subject: d.Digest}); deploy.IsNewAlert(d, alert, now) {
			alerts = append(alerts, alert)
		}
	}
	return alerts
}

// Rollouts returns the deployments whose candidate is receiving traffic.
func Rollouts(m *state.Machine) []*weirv1.Deployment {
	return rules.CloneMatching(m.VisibleDeployments(), func(d *weirv1.Deployment) bool { return d.GetTrial().GetReady() })
}

// RolloutIDs returns the ids of all rollouts, including those whose candidate is still loading.
func RolloutIDs(m *state.Machine) (ids []string) {
	for _, d := range m.VisibleDeployments() {
		if d.Trial != nil {
			ids = append(ids, d.Trial.Id)
		}
	}
	return ids
}

// Decision is the end of a rollout.
type Decision struct {
	Deployment string
	// Version is the candidate, which was promoted or else rolled back.
	Version  uint64
	Promoted bool
	Reason   string
	Time     time.Time
	// Change identifies the decision within its deployment.
	Change uint64
}

// Decisions returns the last decision of each visible deployment, if it was made after since.
func Decisions(m *state.Machine, since time.Time) (decisions []Decision) {
	for _, d := range m.VisibleDeployments() {
		for _, note := range slices.Backward(d.Notes) {
			if reason, promoted, ok := decisionOf(note); ok {
				// A version that was rolled back can be the candidate again, as when a shadow gets traffic.
				isRetried := !promoted && d.Trial != nil && d.Trial.Version.GetVersion() == note.Version
				if at := note.Time.AsTime(); at.After(since) && !isRetried {
					decisions = append(decisions, Decision{d.Name, note.Version, promoted, reason, at, note.Change})
				}
				break
			}
		}
	}
	return decisions
}

// decisionOf interprets a history note.
func decisionOf(note *weirv1.DeploymentNote) (reason string, promoted, ok bool) {
	if note.What == deploy.NoteRolledBack {
		return wording.Sentence(note.Text), false, true
	}
	if args := wording.Promoted.Find(note.Text); args != nil && (note.What == deploy.NoteDeploying || note.What == deploy.NoteServing) {
		return args[0], true, true
	}
	return "", false, false
}

// Deployer identifies the step that last configured a deployment.
type Deployer struct {
	Deployment string
	Resources  *weirv1.Resources
	Run        *weirv1.Run
	Step       string
}

// PossiblyIdle returns the deployments that reserve exactly LegacyCPUMillis, and so may hold CPU that was never
// requested. A spec can also request that amount explicitly, so the caller must check the spec. isExplicit reports
// whether a deployment is already known to request it explicitly.
func PossiblyIdle(m *state.Machine, isExplicit func(runID, deployment string) bool) []Deployer {
	var found []Deployer
	for deployment := range m.Servers() {
		if deployment.Resources.GetCpuMillis() != deploy.LegacyCPUMillis || isExplicit(deployment.RunId, deployment.Name) {
			continue
		}
		run := m.RunByID(deployment.RunId)
		for _, step := range run.GetSteps() {
			if !proc.IsDeploy(step) {
				continue
			}
			if config, err := deploy.ConfigOf(step); err == nil && config.Name == deployment.Name {
				found = append(found, Deployer{deployment.Name, proto.CloneOf(deployment.Resources), proto.CloneOf(run), step.Name})
			}
		}
	}
	return found
}
