package routing

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/serve/auth"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/serve/traffic"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/protobuf/proto"
)

// routeTable is the current routing table for gateways, with its recent deltas.
type routeTable struct {
	current *weirv1.Routes
	// parts holds the recent deltas, oldest first. Each applies to the table with the index in its Since field.
	parts   []*weirv1.Routes
	changed chan struct{} // closed when there is a newer table
}

const (
	// maxParts is the number of deltas kept. A gateway that is further behind gets the full table.
	maxParts = 256
	// maxPartBytes is the size at which a message is split.
	maxPartBytes = 2 << 20
)

func newRouteTable() routeTable { return routeTable{changed: make(chan struct{})} }

func (r *routeTable) put(part *weirv1.Routes, name string, pool *stateview.ServingPool) {
	if pool == nil {
		part.Gone.Pools = append(part.Gone.Pools, name)
	} else {
		part.Pools = append(part.Pools, pool.Pool)
	}
}

func (r *routeTable) putRoute(part *weirv1.Routes, name string, now *weirv1.Route) {
	switch prev := route.Route(r.current, name); {
	case now != nil && !proto.Equal(prev, now):
		part.Routes = append(part.Routes, now)
	case now == nil && prev != nil:
		part.Gone.Routes = append(part.Gone.Routes, name)
	}
}

func (r *routeTable) putModel(part *weirv1.Routes, name string, now *weirv1.ServedModel) {
	if now != nil {
		part.Models = append(part.Models, now)
	} else {
		part.Gone.Models = append(part.Gone.Models, name)
	}
}

// add applies a delta to the table. An empty delta is dropped.
func (r *routeTable) add(part *weirv1.Routes) {
	if proto.Equal(part.Doors, r.current.GetDoors()) {
		part.Doors = nil
	}
	if r.current != nil && part.Doors == nil && len(part.Routes)+len(part.Pools)+len(part.Models) == 0 && proto.Size(part.Gone) == 0 {
		return
	}
	slices.SortFunc(part.Routes, func(a, b *weirv1.Route) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(part.Pools, func(a, b *weirv1.Pool) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(part.Models, func(a, b *weirv1.ServedModel) int { return strings.Compare(a.Name, b.Name) })
	slices.Sort(part.Gone.Routes)
	slices.Sort(part.Gone.Pools)
	slices.Sort(part.Gone.Models)
	if r.current == nil {
		r.current = part
	} else {
		part.Since = r.current.Index
		r.current, _ = route.Merge(r.current, part) // cannot fail: Since was just set
		r.parts = append(r.parts, part)
		r.parts = r.parts[max(0, len(r.parts)-maxParts):]
	}
	close(r.changed)
	r.changed = make(chan struct{})
}

// updatesAfter returns the messages that update the table with this index (0 for none), and a channel that is closed
// when there are more.
func (r *routeTable) updatesAfter(index uint64) (parts []*weirv1.Routes, changed <-chan struct{}) {
	if r.current == nil || r.current.Index == index {
		return nil, r.changed
	}
	if i := slices.IndexFunc(r.parts, func(part *weirv1.Routes) bool { return part.Since == index }); i >= 0 && index > 0 {
		for _, part := range r.parts[i:] {
			parts = append(parts, split(part)...)
		}
		return parts, r.changed
	}
	return split(r.current), r.changed
}

// split divides a table or delta into consecutive messages of about maxPartBytes. Most need only one.
func split(table *weirv1.Routes) (parts []*weirv1.Routes) {
	rest := &weirv1.Routes{Routes: table.Routes, Pools: table.Pools, Models: table.Models}
	next := &weirv1.Routes{Index: table.Index, Since: table.Since, Gone: table.Gone, Doors: table.Doors}
	for {
		budget := maxPartBytes
		next.Pools, rest.Pools = splitAtBudget(rest.Pools, &budget)
		next.Routes, rest.Routes = splitAtBudget(rest.Routes, &budget)
		next.Models, rest.Models = splitAtBudget(rest.Models, &budget)
		next.More = len(rest.Routes)+len(rest.Pools)+len(rest.Models) > 0
		parts = append(parts, next)
		if !next.More {
			return parts
		}
		next = &weirv1.Routes{Index: table.Index, Since: table.Index}
	}
}

// splitAtBudget splits list once budget is used up, and deducts the bytes taken. The last entry may overdraw the
// budget.
func splitAtBudget[E proto.Message](list []E, budget *int) (part, rest []E) {
	for i, entry := range list {
		if *budget <= 0 {
			return list[:i], list[i:]
		}
		*budget -= proto.Size(entry)
	}
	return list, nil
}

// AccessRules returns the authentication policy for gateways. It omits expired tokens.
func AccessRules(m *state.Machine, secrets []string, now time.Time) *weirv1.Doors {
	known := m.Access()
	policy := &weirv1.Doors{Closed: known.GetTlsOnly(), Secrets: secrets, OneTeam: !access.SeveralTeams(known), PoolSecrets: m.IsolatesDeployments()}
	if !policy.Closed {
		return policy
	}
	for _, token := range known.GetTokens() {
		if m.Directory().Token(token.Id, now) == nil {
			continue
		}
		identity := m.Directory().Bearer(token)
		visitor := &weirv1.Visitor{Id: token.Id, Hash: token.Hash, ExpiresAt: token.ExpiresAt, Everywhere: identity.HasClusterRole(rbac.Viewer)}
		if !visitor.Everywhere {
			visitor.Teams = identity.Teams()
		}
		if visitor.Everywhere || len(visitor.Teams) > 0 {
			policy.Visitors = append(policy.Visitors, visitor)
		}
	}
	return policy
}

// ProcessRules is AccessRules for a serving process. It omits user tokens, because users' requests pass through gateways.
func ProcessRules(m *state.Machine, secrets []string, taskID string, now time.Time) *weirv1.Doors {
	policy := AccessRules(m, secrets, now)
	policy.Visitors, policy.Secrets = nil, auth.ProcessSecrets(policy, taskID)
	o, err := m.FindTask(taskID)
	policy.RefuseUserCode = err != nil || m.RefusesUserCode(o.Deployment, o.Task)
	return policy
}

// Summarize describes in one sentence which versions a deployment serves.
func Summarize(d *weirv1.Deployment) string {
	version := func(v *weirv1.ServedVersion) string {
		if v.GetPoint() != "" {
			return "checkpoint " + v.Point
		}
		if v.GetModel() == d.Name {
			return "version " + strconv.FormatUint(v.GetVersion(), 10)
		}
		return fmt.Sprintf("%s@%d", v.GetModel(), v.GetVersion())
	}
	current := deploy.CurrentVersion(d)
	next := d.Next.GetVersion()
	rollout := d.Trial
	switch {
	case current == nil && next != nil:
		return fmt.Sprintf("%s is not serving yet: %s is loading.", d.Name, version(next))
	case current == nil && d.Problem != "":
		return fmt.Sprintf("%s is not serving: %s.", d.Name, strings.TrimSuffix(d.Problem, "."))
	case current == nil && d.Settings.GetTraining() != "":
		return d.Name + " starts serving as soon as its training job has a checkpoint."
	case current == nil:
		return d.Name + " is not serving: it has no version yet."
	case next != nil && next.Image != "" && next.Image != current.Image:
		return fmt.Sprintf("%s keeps %s until %s is loaded in the image %s%s. To cancel that, deploy again without an image.",
			d.Name, version(current), version(next), next.Image, deploy.ReasonSuffix(strings.TrimSuffix(d.Reason, ".")))
	case d.Reason != "" && d.Replicas > 0 && !slices.Contains(d.ReadyVersions, d.Version):
		return fmt.Sprintf("%s is not serving %s: %s.", d.Name, version(current), strings.TrimSuffix(d.Reason, "."))
	case d.GatewaysMissing:
		return fmt.Sprintf("%s is deployed with %s, but no gateway responds.", d.Name, version(current))
	case next != nil && (next.Model != current.Model || next.Version != current.Version):
		return fmt.Sprintf("%s is serving %s until %s is loaded and replaces it.", d.Name, version(current), version(next))
	case rollout == nil:
		return fmt.Sprintf("%s is serving %s.", d.Name, version(current))
	case !rollout.Ready:
		return fmt.Sprintf("%s is serving %s; the candidate, %s, is loading.", d.Name, version(current), version(rollout.Version))
	}
	share := strconv.FormatFloat(float64(rollout.Share)*100/traffic.FullShare, 'f', -1, 64) + "%"
	if rollout.Shadow {
		return fmt.Sprintf("%s is serving %s; %s shadows %s of requests.", d.Name, version(current), version(rollout.Version), share)
	}
	phase := "until you promote it or roll back"
	switch plan, _ := traffic.ParsePlan(rollout.Plan); {
	case plan.Canary != nil:
		phase = fmt.Sprintf("in canary step %d of %d", 1+plan.Canary.Step(rollout.Share), len(plan.Canary.Steps))
	case plan.Test != nil:
		phase = fmt.Sprintf("in an A/B test of the metric %q", plan.Test.Metric)
	}
	sameModelNote := ""
	if rollout.Version.Digest != "" && rollout.Version.Digest == current.Digest {
		sameModelNote = " Both are the same model, so this is an A/A test."
	}
	return fmt.Sprintf("%s is serving %s; %s gets %s of requests, %s.%s", d.Name, version(current), version(rollout.Version), share, phase, sameModelNote)
}
