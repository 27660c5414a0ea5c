package state

import (
	"cmp"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/taskid"
	"google.golang.org/protobuf/proto"
)

// A cluster can have 100,000 deployments, so they are looked up by name in the index, which also tracks the ones that
// an entry touches.

// deployment returns the named deployment, or nil. During an entry the result may be modified, as with Machine.run.
func (m *Machine) deployment(name string) *weirv1.Deployment {
	o := m.deploymentRecord(name)
	if o == nil {
		return nil
	}
	if m.lookup.touched != nil {
		m.lookup.touch(o)
		if o.epoch < m.lookup.epoch { // copy on write
			o.epoch, o.deployment = m.lookup.epoch, proto.CloneOf(o.deployment)
			i, _ := deploymentIndex(m.state.Deployments, name)
			m.state.Deployments[i] = o.deployment
		}
	}
	return o.deployment
}

func deploymentIndex(list []*weirv1.Deployment, name string) (i int, found bool) {
	return slices.BinarySearchFunc(list, name, func(d *weirv1.Deployment, name string) int { return cmp.Compare(d.Name, name) })
}

// addDeployment adds a deployment to the state. Its name must be unused.
func (c change) addDeployment(deployment *weirv1.Deployment) {
	o := &owner{deployment: deployment, epoch: c.lookup.epoch}
	c.lookup.deployments[deployment.Name] = o
	c.lookup.added = append(c.lookup.added, deployment)
	c.lookup.touch(o)
}

// flushAdded merges the deployments that an entry added into the state's sorted list. An entry can add thousands, so
// inserting them one by one would be quadratic.
func (m *Machine) flushAdded() {
	added := m.lookup.added
	m.lookup.added = nil
	if len(added) == 0 {
		return
	}
	slices.SortFunc(added, func(a, b *weirv1.Deployment) int { return cmp.Compare(a.Name, b.Name) })
	known := m.state.Deployments
	all := slices.Grow(known, len(added))[:len(known)+len(added)]
	for to := len(all) - 1; len(added) > 0; to-- {
		if last := len(known) - 1; last >= 0 && known[last].Name > added[len(added)-1].Name {
			all[to], known = known[last], known[:last]
			continue
		}
		all[to], added = added[len(added)-1], added[:len(added)-1]
	}
	m.state.Deployments = all
}

// removeDeployment removes a deployment, which also removes its processes from the desired state.
func (c change) removeDeployment(name string) {
	hasName := func(d *weirv1.Deployment) bool { return d.Name == name }
	if i, found := deploymentIndex(c.state.Deployments, name); found {
		c.state.Deployments = slices.Delete(c.state.Deployments, i, i+1)
	}
	c.lookup.added = slices.DeleteFunc(c.lookup.added, hasName)
	c.state.PreviousDeployments = slices.DeleteFunc(c.state.PreviousDeployments, hasName)
	if o := c.lookup.deployments[name]; o != nil {
		c.lookup.touch(o)
		o.removed = true
		delete(c.lookup.deployments, name)
	}
}

// PoolByName returns the record of a shared pool, or nil.
func (m *Machine) PoolByName(name string) *weirv1.Deployment {
	o := m.lookup.pools[name]
	if o == nil {
		return nil
	}
	if m.lookup.touched != nil {
		m.lookup.touch(o)
	}
	return o.deployment
}

// addPool adds a shared pool to the state. Its name must be unused.
func (c change) addPool(pool *weirv1.Deployment) {
	o := &owner{deployment: pool}
	c.state.Pools = append(c.state.Pools, pool)
	slices.SortFunc(c.state.Pools, func(a, b *weirv1.Deployment) int { return cmp.Compare(a.Pool, b.Pool) })
	c.lookup.pools[pool.Pool] = o
	c.lookup.touch(o)
}

// deploymentOf returns the deployment or pool that owns a serving task, or nil.
func (m *Machine) deploymentOf(id taskid.ID) *weirv1.Deployment {
	if id.Run == taskid.PoolOwner {
		return m.PoolByName(id.Step)
	}
	return m.deployment(id.Step)
}

// addModel registers a version of a model.
func (c change) addModel(version *weirv1.ModelVersion) {
	c.state.Models = append(c.state.Models, version)
	c.lookup.models[version.Model] = append(c.lookup.models[version.Model], version)
	c.lookup.markNameChanged(access.KindModel, version.Model)
}

// removeModel removes a version of a model.
func (c change) removeModel(name string, number uint64) {
	removed := func(v *weirv1.ModelVersion) bool { return v.Model == name && v.Version == number }
	c.state.Models = slices.DeleteFunc(c.state.Models, removed)
	c.lookup.models[name] = slices.DeleteFunc(c.lookup.models[name], removed)
	if len(c.lookup.models[name]) == 0 {
		delete(c.lookup.models, name)
	}
	c.lookup.markNameChanged(access.KindModel, name)
}

// markNameChanged records that the versions or aliases of a name have changed. Only models are tracked.
func (x *index) markNameChanged(kind, name string) {
	if kind == access.KindModel {
		x.changedModels = append(x.changedModels, name)
	}
}
