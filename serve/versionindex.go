package serve

import (
	"maps"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/protocol"
)

// versionIndex maps deployment names to versions for clients that call this process directly. Gateways do not need it,
// because they specify the version.
type versionIndex struct {
	mu             sync.RWMutex // guards the fields below
	deployments    map[string]*servedVersions
	notReadyReason string // why no model is ready
}

// servedVersions lists the versions of a deployment that clients can request.
type servedVersions struct {
	// versions are loaded. The first is the default.
	versions []*weirv1.ServedVersion
	// previous is the former default. Clients can request it explicitly until the time in until.
	previous *weirv1.ServedVersion
	until    time.Time
}

// previousGracePeriod is how long a replaced version remains available to requests that specify it.
const previousGracePeriod = time.Minute

// set replaces the versions of a deployment. An empty list removes the deployment.
func (n *versionIndex) set(deployment string, versions []*weirv1.ServedVersion) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(versions) == 0 {
		delete(n.deployments, deployment)
		return
	}
	next := &servedVersions{versions: versions}
	if before := n.deployments[deployment]; before != nil {
		next.previous, next.until = before.previous, before.until
		if old := before.versions[0]; !containsVersion(old, versions) {
			next.previous, next.until = old, time.Now().Add(previousGracePeriod)
		}
	}
	n.deployments[deployment] = next
}

func containsVersion(v *weirv1.ServedVersion, versions []*weirv1.ServedVersion) bool {
	return slices.ContainsFunc(versions, func(other *weirv1.ServedVersion) bool { return keyOf(v) == keyOf(other) })
}

func (n *versionIndex) setNotReadyReason(reason string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.notReadyReason = reason
}

// all returns the versions that can be requested now.
func (a *servedVersions) all() []*weirv1.ServedVersion {
	if a.previous == nil || time.Now().After(a.until) || containsVersion(a.previous, a.versions) {
		return a.versions
	}
	return append(slices.Clone(a.versions), a.previous)
}

// ready returns an error if no deployment has a loaded version.
func (n *versionIndex) ready() error {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if len(n.deployments) == 0 {
		return protocol.Errorf(http.StatusServiceUnavailable, "not ready: %s", n.notReadyReason)
	}
	return nil
}

// names returns the names of the deployments, sorted.
func (n *versionIndex) names() []string {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return slices.Sorted(maps.Keys(n.deployments))
}

// all returns the available versions of each deployment.
func (n *versionIndex) all() map[string][]*weirv1.ServedVersion {
	n.mu.RLock()
	defer n.mu.RUnlock()
	all := make(map[string][]*weirv1.ServedVersion, len(n.deployments))
	for name, a := range n.deployments {
		all[name] = a.all()
	}
	return all
}

// find resolves a version number or digest, or the default for an empty version. It also returns all available versions
// of the deployment.
func (n *versionIndex) find(deployment, version string) (*weirv1.ServedVersion, []*weirv1.ServedVersion, error) {
	if err := n.ready(); err != nil {
		return nil, nil, err
	}
	n.mu.RLock()
	a := n.deployments[deployment]
	n.mu.RUnlock()
	if a == nil {
		if known := n.names(); len(known) == 1 {
			return nil, nil, protocol.Errorf(http.StatusNotFound, "model %q not found; this process serves only %q", deployment, known[0])
		}
		return nil, nil, protocol.Errorf(http.StatusNotFound, "model %q not found in this process", deployment)
	}
	all := a.all()
	if version == "" {
		return all[0], all, nil
	}
	for _, v := range all {
		if version == strconv.FormatUint(v.GetVersion(), 10) || version == "sha256-"+v.GetDigest() {
			return v, all, nil
		}
	}
	return nil, nil, protocol.Errorf(http.StatusNotFound, "version %s of %s is not served by this process, which serves version %d", version, deployment, all[0].GetVersion())
}
