// Package route looks up the processes that serve a deployment in the routing table that every gateway has.
//
// It is pure: the leader makes the table from the replicated state, agents merge its changes and write it down, gateways read it. All
// of them, and the leader when it says which processes shall load a model, get the same answer from Holders. A table is never changed
// once it is made, so many goroutines may use one. Start with Find.
package route

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	models "github.com/weir-ml/weir/model"
)

// Shared is the pool of all deployments that have no processes of their own.
const Shared = "shared"

// OwnPool returns the name of the pool whose processes answer for one deployment alone.
func OwnPool(deployment string) string { return ownPool + deployment }

const ownPool = "deployment/"

// OwnerOf is the inverse of OwnPool. own is false for a pool that is shared.
func OwnerOf(pool string) (deployment string, own bool) { return strings.CutPrefix(pool, ownPool) }

// Latest is the alias of the newest version of a model.
const Latest = "latest"

// NotFound says what a caller has asked for and is not there.
type NotFound struct{ Message string }

func (e *NotFound) Error() string { return e.Message }

// nobody is no name of a team.
const nobody = "?"

// Target is what a request asks.
type Target struct {
	// Name is that of the deployment or, without one, of the model. It also decides who holds it: see Ranked.
	Name string
	// Route has the rules of the deployment; nil for a version that is asked without one.
	Route *weirv1.Route
	// Version is the one that the request names; nil if the rules choose.
	Version *weirv1.ServedVersion
	// Unsure is set for a checkpoint that no route has. Only who loads it finds out whether it exists. If the version names no model, there is
	// none with this name, and it must be that of the training's workflow.
	Unsure bool
	// Teams are those that may ask: that of the deployment or, without one, those of the model. They are nobody's for a checkpoint of a model
	// that is not registered.
	Teams []string
	// Pool has the processes that answer. It may have none yet.
	Pool *weirv1.Pool
}

// Find returns what a request for a name asks, which is that of a deployment or of a model. version is empty, a number, an alias, the
// digest of the parameters after "sha256-", or a checkpoint as model.Point writes it. An error is a *NotFound.
func Find(table *weirv1.Routes, name, version string) (Target, error) {
	return resolve(table, Target{Name: name, Route: Route(table, name)}, version)
}

// FindModel is Find for a caller who may not see the deployment with this name, to whom the name means the model. The
// target is named "name@version", so that its requests do not count as load of the deployment.
func FindModel(table *weirv1.Routes, name, version string) (Target, error) {
	target, err := resolve(table, Target{Name: name}, version)
	target.Name += "@" + version
	return target, err
}

func resolve(table *weirv1.Routes, target Target, version string) (Target, error) {
	name := target.Name
	pool, model := Shared, name
	if target.Route != nil {
		pool = target.Route.Pool
		model = cmp.Or(target.Route.Version.GetModel(), name)
	}
	if target.Pool = poolOf(table, pool); target.Pool == nil {
		target.Pool = &weirv1.Pool{Name: pool}
	}
	registered := modelOf(table, model)
	if target.Teams = registered.GetTeams(); target.Route != nil {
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
			return target, &NotFound{fmt.Sprintf("model %s is not deployed; deploy it, or specify a version, as in /v2/models/%s/versions/%s", name, name, Latest)}
		}
		return target, &NotFound{fmt.Sprintf("deployment %q not found", name)}
	}
	if target.Version = routed(target.Route, version); target.Version != nil {
		return target, nil
	}
	if point, ok := models.ParsePoint(version); ok {
		target.Version, target.Unsure = &weirv1.ServedVersion{Version: point.Version, Point: version}, true
		if registered != nil || target.Route != nil {
			target.Version.Model = model
		} else {
			target.Teams = []string{nobody}
		}
		return target, nil
	}
	if registered == nil && target.Route == nil {
		return target, &NotFound{fmt.Sprintf("deployment or model %q not found", name)}
	}
	if target.Version = Version(registered, version); target.Version == nil {
		return target, &NotFound{fmt.Sprintf("model %s has no version %q", model, version)}
	}
	return target, nil
}

// mayUse reports whether a model belongs to a team or is shared with it.
func mayUse(model *weirv1.ServedModel, team string) bool {
	team = cmp.Or(team, rbac.DefaultTeam)
	return slices.Contains(model.GetTeams(), team) || len(model.GetTeams()) == 0 && team == rbac.DefaultTeam
}

// routed returns the version that a route knows by number or by what it holds, so that an answer's own words always find it again.
func routed(route *weirv1.Route, version string) *weirv1.ServedVersion {
	for _, known := range []*weirv1.ServedVersion{route.GetVersion(), route.GetTrial().GetVersion(), route.GetPrevious()} {
		if known != nil && named(known, version) {
			return known
		}
	}
	return nil
}

// named reports whether a version has this number, digest or point.
func named(v *weirv1.ServedVersion, version string) bool {
	if hex, ok := strings.CutPrefix(version, "sha256-"); ok {
		return hex != "" && hex == strings.TrimPrefix(strings.TrimPrefix(v.Digest, "sha256:"), "sha256-")
	}
	return v.Version != 0 && version == strconv.FormatUint(v.Version, 10) || v.Point != "" && version == v.Point
}

// Version returns the version of a model that a text names, or nil.
func Version(model *weirv1.ServedModel, version string) *weirv1.ServedVersion {
	if version == Latest && len(model.GetVersions()) > 0 {
		return model.Versions[len(model.Versions)-1]
	}
	if number, ok := model.GetAliases()[version]; ok {
		version = strconv.FormatUint(number, 10)
	}
	for _, known := range slices.Backward(model.GetVersions()) {
		if named(known, version) {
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

// entry is a message of one of the lists of a table, which are sorted by name.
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

// KeptRequests returns the folder of the blob store that has the requests which a deployment keeps.
func KeptRequests(deployment string) string { return "requests/" + deployment }
