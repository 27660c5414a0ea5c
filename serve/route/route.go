// Package route looks up the processes that serve a deployment in the routing table that every gateway has.
//
// The package does no I/O. The leader derives the table from the replicated state, agents merge its deltas and write it
// to a file, and gateways read it. Holders is deterministic, so the leader and the gateways agree on which processes
// load a model. Tables are immutable and safe for concurrent use. Start with Find.
package route

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	models "github.com/weir-ml/weir/model"
)

// Shared is the pool of all deployments without dedicated processes.
const Shared = "shared"

// Overflow is the pool for the undeployed versions that could harm the processes of a deployment.
const Overflow = "overflow"

// DedicatedPool returns the name of the pool that serves only the given deployment.
func DedicatedPool(deployment string) string { return dedicatedPrefix + deployment }

// PendingPool returns the name of the pool whose processes will replace a deployment's dedicated processes once they have
// loaded its next version. No route refers to this pool.
func PendingPool(deployment string) string { return pendingPrefix + deployment }

// IsPending reports whether a name is the result of PendingPool.
func IsPending(pool string) bool { return strings.HasPrefix(pool, pendingPrefix) }

const dedicatedPrefix, pendingPrefix = "deployment/", "pending/"

// OwnerOf is the inverse of DedicatedPool and PendingPool. dedicated is false for a shared pool.
func OwnerOf(pool string) (deployment string, dedicated bool) {
	if IsPending(pool) {
		return strings.CutPrefix(pool, pendingPrefix)
	}
	return strings.CutPrefix(pool, dedicatedPrefix)
}

// Latest is the alias of the newest version of a model, unless the routing table lists it among the aliases.
const Latest = "latest"

// NotFound is the error for an unknown deployment, model or version.
type NotFound struct{ Message string }

func (e *NotFound) Error() string { return e.Message }

// noTeam is not a valid team name, so it matches no client.
const noTeam = "?"

// Target is the result of resolving a request's name and version.
type Target struct {
	// Name is the name of the deployment, or of the model if there is no deployment. It is also the hash key for
	// Ranked.
	Name string
	// Route is the deployment's route, or nil for a version that is requested without a deployment.
	Route *weirv1.Route
	// Version is the version that the request specifies, or nil if the route chooses it.
	Version *weirv1.ServedVersion
	// Unverified is set for a checkpoint that is in no route. Only the process that loads the checkpoint can determine
	// whether it exists. If Version.Model is empty, the requested name is not a model's, and must be the name of the
	// training job's workflow.
	Unverified bool
	// Teams lists who has access: the deployment's team or, without a deployment, the model's teams. It is noTeam for a
	// checkpoint of an unregistered model.
	Teams []string
	// Pool has the processes that serve the target. It may still be empty.
	Pool *weirv1.Pool
	// OverflowVersion is set if the processes of Pool may refuse Version because it is undeployed. It is then the version
	// to request from the overflow pool. OnlyOverflow is set if they are certain to refuse it.
	OverflowVersion *weirv1.ServedVersion
	OnlyOverflow    bool
}

// Find resolves the name of a deployment or model. version is empty, a number, an alias, "sha256-" followed by the
// parameter digest, or a checkpoint name in the format of model.Point. Any error is a *NotFound.
func Find(table *weirv1.Routes, name, version string) (Target, error) {
	target, err := resolve(table, Target{Name: name, Route: Route(table, name)}, version)
	// Whichever version is requested, the deployment's processes are sharded for its current version.
	if shards := target.Route.GetVersion().GetShards(); target.Version != nil && target.Version.Shards != shards {
		target.Version = proto.CloneOf(target.Version)
		target.Version.Shards = shards
	}
	return withOverflow(table, target), err
}

// withOverflow marks the version of a target if it is undeployed (OV1). The shards of a deployment load a version together,
// and never evict a deployed one for it, so they need no mark.
func withOverflow(table *weirv1.Routes, target Target) Target {
	version, r := target.Version, target.Route
	if version == nil || version.Shards > 0 || OverflowPool(table) == nil {
		return target
	}
	for _, deployed := range []*weirv1.ServedVersion{r.GetVersion(), r.GetTrial().GetVersion()} {
		if deployed != nil && deployed.Model == version.Model && deployed.Version == version.Version && deployed.Point == version.Point {
			return target
		}
	}
	target.OverflowVersion = proto.CloneOf(version)
	target.OverflowVersion.Undeployed = true
	target.Version = proto.CloneOf(target.OverflowVersion)
	// In a cluster that isolates deployments, only a deployment's own processes are sure to accept its programs (DI1).
	isolates := table.GetDoors().GetPoolSecrets()
	target.Version.NoProgram = !isolates || target.Pool.Name == Shared
	target.OnlyOverflow = r == nil && !isolates && RuntimeIsProgram(version.Runtime)
	return target
}

// OverflowPool returns the overflow pool, or nil if the cluster does not support it yet.
func OverflowPool(table *weirv1.Routes) *weirv1.Pool { return poolOf(table, Overflow) }

// FindModel is like Find but ignores any deployment of that name. It is for clients that have no access to the
// deployment. The target is named "name@version", so that its requests do not count toward the deployment's load.
func FindModel(table *weirv1.Routes, name, version string) (Target, error) {
	target, err := resolve(table, Target{Name: name}, version)
	target.Name += "@" + version
	return withOverflow(table, target), err
}

func resolve(table *weirv1.Routes, target Target, version string) (Target, error) {
	name := target.Name
	pool, model := Shared, name
	if target.Route != nil {
		pool = target.Route.Pool
		model = cmp.Or(target.Route.Version.GetModel(), name)
	}
	target.Pool = poolOf(table, pool)
	if target.Pool == nil {
		target.Pool = &weirv1.Pool{Name: pool}
	}
	registered := modelOf(table, model)
	target.Teams = registered.GetTeams()
	if target.Route != nil {
		target.Teams = []string{target.Route.GetTeam()}
		if !mayUse(registered, target.Route.GetTeam()) { // A deployment can have the name of another team's model.
			registered = nil
		}
	}
	if version == "" {
		switch {
		case target.Route.GetVersion() != nil:
			return target, nil
		case target.Route != nil:
			return target, &NotFound{fmt.Sprintf("no version of %s is serving yet", name)}
		case modelOf(table, name) != nil:
			return target, &NotFound{fmt.Sprintf("model %s is not deployed, or its deployment is still loading; "+
				"deploy it, wait, or specify a version, as in /v2/models/%s/versions/%s", name, name, Latest)}
		}
		return target, &NotFound{fmt.Sprintf("deployment %q not found", name)}
	}
	target.Version = findInRoute(target.Route, version)
	if target.Version != nil {
		return target, nil
	}
	if point, ok := models.ParsePoint(version); ok {
		target.Version = &weirv1.ServedVersion{Version: point.Version, Point: version}
		target.Unverified = true
		if registered != nil || target.Route != nil {
			target.Version.Model = model
		} else {
			target.Teams = []string{noTeam}
		}
		return target, nil
	}
	if registered == nil && target.Route == nil {
		return target, &NotFound{fmt.Sprintf("deployment or model %q not found", name)}
	}
	target.Version = Version(registered, version)
	if target.Version == nil {
		return target, &NotFound{fmt.Sprintf("model %s has no version %q", model, version)}
	}
	return target, nil
}

// mayUse reports whether a model belongs to a team or is shared with it.
func mayUse(model *weirv1.ServedModel, team string) bool {
	team = cmp.Or(team, rbac.DefaultTeam)
	return slices.Contains(model.GetTeams(), team) || (len(model.GetTeams()) == 0 && team == rbac.DefaultTeam)
}

// findInRoute looks for a version among a route's current, candidate and previous versions. A version identifier from a
// response thus resolves even if the registry does not list it.
func findInRoute(route *weirv1.Route, version string) *weirv1.ServedVersion {
	for _, known := range []*weirv1.ServedVersion{route.GetVersion(), route.GetTrial().GetVersion(), route.GetPrevious()} {
		if known != nil && matches(known, version) {
			return known
		}
	}
	return nil
}

// matches reports whether version is v's number, digest or checkpoint name.
func matches(v *weirv1.ServedVersion, version string) bool {
	if hex, ok := strings.CutPrefix(version, "sha256-"); ok {
		return hex != "" && hex == strings.TrimPrefix(strings.TrimPrefix(v.Digest, "sha256:"), "sha256-")
	}
	return (v.Version != 0 && version == strconv.FormatUint(v.Version, 10)) || (v.Point != "" && version == v.Point)
}

// Version resolves a number, alias or digest among a model's versions. It returns nil if none matches.
func Version(model *weirv1.ServedModel, version string) *weirv1.ServedVersion {
	if number, ok := model.GetAliases()[version]; ok {
		version = strconv.FormatUint(number, 10)
	} else if version == Latest && len(model.GetVersions()) > 0 {
		return model.Versions[len(model.Versions)-1]
	}
	for _, known := range slices.Backward(model.GetVersions()) {
		if matches(known, version) {
			return known
		}
	}
	return nil
}

// Route returns the route of a deployment, or nil.
func Route(table *weirv1.Routes, deployment string) *weirv1.Route {
	return find(table.GetRoutes(), deployment)
}

func poolOf(table *weirv1.Routes, name string) *weirv1.Pool { return find(table.GetPools(), name) }

func modelOf(table *weirv1.Routes, name string) *weirv1.ServedModel {
	return find(table.GetModels(), name)
}

// entry is an element of one of a table's lists, which are sorted by name.
type entry interface {
	comparable
	GetName() string
}

func byName[E entry](a, b E) int { return strings.Compare(a.GetName(), b.GetName()) }

// find returns the entry with a name, or nil.
func find[E entry](list []E, name string) (found E) {
	i, ok := slices.BinarySearchFunc(list, name, func(e E, name string) int { return strings.Compare(e.GetName(), name) })
	if ok {
		found = list[i]
	}
	return found
}

// RuntimeIsProgram reports whether the runtime of an imported model is a separate program, which can run code from the
// model's files. That holds for all but the built-in runtimes of package foreign.
func RuntimeIsProgram(runtime string) bool {
	return !slices.Contains([]string{"", "onnx", "trees"}, runtime)
}

// RequestLogDir returns the blob store directory of a deployment's request log.
func RequestLogDir(deployment string) string { return "requests/" + deployment }

// Holders returns the processes of a pool that keep a model loaded, in order of preference. There is one per replica. A
// deployment with zero replicas gets one, which loads the model on demand.
func Holders(name string, replicas int, processes []*weirv1.ServingProcess) []*weirv1.ServingProcess {
	ranked := Ranked(name, processes)
	return ranked[:min(max(replicas, 1), len(ranked))]
}

// Ranked orders all processes by their preference for a model (RT2): first to spread it over as many nodes as possible,
// and then by rendezvous hashing. Adding or removing a process therefore moves only that process's models, and a
// replacement process inherits its predecessor's.
func Ranked(name string, processes []*weirv1.ServingProcess) []*weirv1.ServingProcess {
	type candidate struct {
		process *weirv1.ServingProcess
		round   int // number of higher-ranked processes on the same node
		weight  uint64
	}
	candidates := make([]candidate, len(processes))
	key := make([]byte, 0, 128)
	for i, process := range processes {
		key = append(append(append(key[:0], name...), 0), taskSlot(process.GetTaskId())...)
		candidates[i] = candidate{process: process, weight: xxhash.Sum64(key)}
	}
	best := func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.round, b.round), cmp.Compare(b.weight, a.weight), strings.Compare(a.process.GetTaskId(), b.process.GetTaskId()))
	}
	slices.SortFunc(candidates, best)
	for i := range candidates {
		for _, earlier := range candidates[:i] {
			if earlier.process.GetNode() == candidates[i].process.GetNode() {
				candidates[i].round++
			}
		}
	}
	slices.SortFunc(candidates, best)
	ranked := make([]*weirv1.ServingProcess, len(candidates))
	for i, c := range candidates {
		ranked[i] = c.process
	}
	return ranked
}

// taskSlot returns a task id without its incarnation number.
func taskSlot(taskID string) string {
	if i := strings.LastIndexByte(taskID, '/'); i >= 0 {
		return taskID[:i]
	}
	return taskID
}
