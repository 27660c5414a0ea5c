// Package deploy interprets the record of a deployment: its versions, its settings, and the processes that it needs.
package deploy

import (
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/traffic"
	"google.golang.org/protobuf/proto"
)

// CurrentVersion returns the current version of a deployment, or nil.
func CurrentVersion(d *weirv1.Deployment) *weirv1.ServedVersion {
	if d.GetVersion() == 0 {
		return nil
	}
	return &weirv1.ServedVersion{
		Model: d.Model, Version: d.Version, Prefix: d.Prefix, Digest: d.Digest, Runtime: d.Runtime, Point: d.Point, Layout: proto.CloneOf(d.Layout),
	}
}

// DesiredVersion returns the version that a deployment's processes should load: the pending one, or else the current
// one.
func DesiredVersion(d *weirv1.Deployment) *weirv1.ServedVersion {
	if next := d.Next.GetVersion(); next != nil {
		return next
	}
	return CurrentVersion(d)
}

// SameVersion reports whether two versions have the same model, number and digest.
func SameVersion(a, b *weirv1.ServedVersion) bool {
	return a.GetModel() == b.GetModel() && a.GetVersion() == b.GetVersion() && a.GetDigest() == b.GetDigest()
}

// MatchesOutcome reports whether a load result is about a version, which may be nil.
func MatchesOutcome(version *weirv1.ServedVersion, outcome *weirv1.Serving) bool {
	return version != nil && version.Version == outcome.Version && version.Digest == outcome.Digest
}

// CheckpointsOf returns the checkpoints that a deployment needs: current, pending, candidate and previous.
func CheckpointsOf(d *weirv1.Deployment) (found []*weirv1.ServedVersion) {
	versions := []*weirv1.ServedVersion{CurrentVersion(d), d.Next.GetVersion(), d.Trial.GetVersion(), d.Trial.GetNext(), d.Trial.GetPrevious()}
	for _, v := range append(versions, d.Earlier...) {
		if v.GetPoint() != "" {
			found = append(found, v)
		}
	}
	return found
}

// RequiredLoads returns how many processes must load a version before it is served. A deployment with zero replicas
// needs none for its first version, but one for a replacement, so that a working version is never replaced by one that
// fails to load.
func RequiredLoads(d *weirv1.Deployment, next *weirv1.Exchange) uint32 {
	if next == nil {
		return 0
	}
	if d.Version != 0 {
		return ProcessesFor(max(next.Replicas, 1), next.Shards)
	}
	return ProcessesFor(next.Replicas, next.Shards)
}

// IsLoading reports whether an exchange or rollout of a deployment is waiting for processes to load a version.
func IsLoading(d *weirv1.Deployment) bool {
	return RequiredLoads(d, d.Next) > 0 || d.Trial != nil && (!d.Trial.Ready || d.Trial.Next != nil)
}

// PlanOf returns the plan that decides a rollout. An unparsable plan yields the zero plan, which decides nothing.
func PlanOf(rollout *weirv1.Trial) traffic.Plan {
	plan, err := traffic.ParsePlan(rollout.GetPlan())
	if err != nil {
		return traffic.Plan{}
	}
	return plan
}

// Autoscaled describes a deployment whose replica count is autoscaled.
type Autoscaled struct {
	Name                  string
	Least, Most, Replicas uint32
}

// Kinds of history notes; see weirv1.DeploymentNote.
const (
	NoteDeploying  = "deploying"
	NoteServing    = "serving"
	NoteFailed     = "failed"
	NoteRollout    = "trying"
	NoteShare      = "share"
	NoteRolledBack = "taken back"
)

// ReasonSuffix returns a reason as the end of a message, or "" if there is none.
func ReasonSuffix(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}
