package serve

import (
	"maps"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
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
	// previous is the former default. Clients can request it explicitly until previousUntil.
	previous      *weirv1.ServedVersion
	previousUntil time.Time
}

// previousGracePeriod is how long a replaced version remains available to requests that specify it.
const previousGracePeriod = time.Minute

// set replaces the versions of a deployment. An empty list removes the deployment.
func (vi *versionIndex) set(deployment string, versions []*weirv1.ServedVersion) {
	vi.mu.Lock()
	defer vi.mu.Unlock()
	if len(versions) == 0 {
		delete(vi.deployments, deployment)
		return
	}
	next := &servedVersions{versions: versions}
	if old := vi.deployments[deployment]; old != nil {
		next.previous, next.previousUntil = old.previous, old.previousUntil
		if old := old.versions[0]; !containsVersion(old, versions) {
			next.previous, next.previousUntil = old, time.Now().Add(previousGracePeriod)
		}
	}
	vi.deployments[deployment] = next
}

func containsVersion(v *weirv1.ServedVersion, versions []*weirv1.ServedVersion) bool {
	return slices.ContainsFunc(versions, func(other *weirv1.ServedVersion) bool { return keyOf(v) == keyOf(other) })
}

func (vi *versionIndex) setNotReadyReason(reason string) {
	vi.mu.Lock()
	defer vi.mu.Unlock()
	vi.notReadyReason = reason
}

// all returns the versions that can be requested now.
func (v *servedVersions) all() []*weirv1.ServedVersion {
	if v.previous == nil || time.Now().After(v.previousUntil) || containsVersion(v.previous, v.versions) {
		return v.versions
	}
	return append(slices.Clone(v.versions), v.previous)
}

// ready returns an error if no deployment has a loaded version.
func (vi *versionIndex) ready() error {
	vi.mu.RLock()
	defer vi.mu.RUnlock()
	if len(vi.deployments) == 0 {
		return protocol.Errorf(http.StatusServiceUnavailable, "not ready: %s", vi.notReadyReason)
	}
	return nil
}

// names returns the names of the deployments, sorted.
func (vi *versionIndex) names() []string {
	vi.mu.RLock()
	defer vi.mu.RUnlock()
	return slices.Sorted(maps.Keys(vi.deployments))
}

// all returns the available versions of each deployment.
func (vi *versionIndex) all() map[string][]*weirv1.ServedVersion {
	vi.mu.RLock()
	defer vi.mu.RUnlock()
	all := make(map[string][]*weirv1.ServedVersion, len(vi.deployments))
	for name, a := range vi.deployments {
		all[name] = a.all()
	}
	return all
}

// find resolves a version number or digest, or the default for an empty version. It also returns all available versions
// of the deployment.
func (vi *versionIndex) find(deployment, version string) (*weirv1.ServedVersion, []*weirv1.ServedVersion, error) {
	if err := vi.ready(); err != nil {
		return nil, nil, err
	}
	vi.mu.RLock()
	a := vi.deployments[deployment]
	vi.mu.RUnlock()
	if a == nil {
		if known := vi.names(); len(known) == 1 {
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
	return nil, nil, protocol.Errorf(http.StatusNotFound, "version %s of %s is not served by this process, which serves version %d",
		version, deployment, all[0].GetVersion())
}
