package state

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"google.golang.org/protobuf/proto"
)

// CheckIndex compares the incrementally maintained index with one rebuilt from the state.
func (m *Machine) CheckIndex() error {
	x, want := m.lookup, newIndex(m.state)
	if len(x.runs) != len(want.runs) || len(x.deployments) != len(want.deployments) || x.touched != nil {
		return fmt.Errorf("%d runs and %d deployments, want %d and %d", len(x.runs), len(x.deployments), len(want.runs), len(want.deployments))
	}
	for id, o := range want.runs {
		if got := x.runs[id]; got == nil || got.run != o.run || got.removed || !reflect.DeepEqual(got.view, o.view) {
			return fmt.Errorf("run %s is %+v, want %+v", id, got, o)
		}
		if !maps.EqualFunc(x.runs[id].assignments, o.assignments, sameAssignment) {
			return fmt.Errorf("run %s has outdated shared assignments", id)
		}
		for _, step := range o.run.Steps {
			sorted := slices.Clone(step.Tasks)
			proc.SortTasks(sorted)
			attempt := func(task *weirv1.Task) string { return strings.Split(task.Id, "/")[2] }
			if !slices.Equal(sorted, step.Tasks) || slices.ContainsFunc(sorted, func(t *weirv1.Task) bool { return attempt(t) != attempt(sorted[0]) }) {
				return fmt.Errorf("the tasks of run %s are unsorted or of several attempts: %v", id, step.Tasks)
			}
		}
	}
	for name, o := range want.deployments {
		if got := x.deployments[name]; got == nil || got.deployment != o.deployment || got.removed || !reflect.DeepEqual(got.view, o.view) {
			return fmt.Errorf("deployment %s is %+v, want %+v", name, got, o)
		}
	}
	for i, o := range want.unfinished {
		if len(x.unfinished) != len(want.unfinished) || x.unfinished[i].run != o.run {
			return fmt.Errorf("%d unfinished runs, want %d, sorted by number", len(x.unfinished), len(want.unfinished))
		}
	}
	if !reflect.DeepEqual(x.sharedPoolDemand, want.sharedPoolDemand) || !reflect.DeepEqual(x.versionRefs, want.versionRefs) || len(x.loading) != len(want.loading) || len(x.added) > 0 {
		return fmt.Errorf("needs %v, uses %v, %d loading; want %v, %v, %d", x.sharedPoolDemand, x.versionRefs, len(x.loading), want.sharedPoolDemand, want.versionRefs, len(want.loading))
	}
	if !reflect.DeepEqual(x.models, want.models) {
		return fmt.Errorf("models %v, want %v", x.models, want.models)
	}
	for i, o := range want.servers {
		if len(x.servers) != len(want.servers) || x.servers[i].deployment != o.deployment {
			return fmt.Errorf("%d owners have serving processes, want %d, sorted", len(x.servers), len(want.servers))
		}
	}
	for name, o := range want.pools {
		if got := x.pools[name]; got == nil || got.deployment != o.deployment || !reflect.DeepEqual(got.view, o.view) {
			return fmt.Errorf("pool %s is %+v, want %+v", name, got, o)
		}
	}
	if !reflect.DeepEqual(x.receipts, want.receipts) {
		return fmt.Errorf("%d receipts, want %d", len(x.receipts), len(want.receipts))
	}
	return m.checkNodes()
}

// sameAssignment ignores nodes, which a rebuilt index does not know for members that have been replaced.
func sameAssignment(got, want *sharedAssignment) bool {
	message := proto.CloneOf(got.message)
	for _, member := range slices.Concat(message.Workers, message.Servers) {
		member.Node = ""
	}
	return got.source == want.source && proto.Equal(message, want.source)
}

// checkNodes compares the usage of each node with a count of its tasks.
func (m *Machine) checkNodes() error {
	type load struct {
		tasks       uint32
		cpu, memory uint64
	}
	want := make(map[string]load)
	count := func(tasks []*weirv1.Task) {
		for _, task := range tasks {
			if proc.IsLive(task) {
				l := want[task.Node]
				want[task.Node] = load{l.tasks + 1, l.cpu + uint64(task.Resources.GetCpuMillis()), l.memory + task.Resources.GetMemoryBytes()}
			}
		}
	}
	for _, run := range m.state.Runs {
		for _, step := range run.Steps {
			count(step.Tasks)
		}
	}
	for _, deployment := range m.state.Deployments {
		count(deployment.Tasks)
	}
	for _, pool := range m.state.Pools {
		count(pool.Tasks)
	}
	for _, node := range m.Nodes() {
		if got := (load{node.Tasks, uint64(node.Used.CpuMillis), node.Used.MemoryBytes}); got != want[node.Name] {
			return fmt.Errorf("node %s has %+v, want %+v", node.Name, got, want[node.Name])
		}
		delete(want, node.Name)
	}
	for name := range want {
		if m.lookup.nodes[name] == nil {
			return fmt.Errorf("the tasks of node %s are missing", name)
		}
	}
	return nil
}

// AwaitedRuns returns the number of runs that have dependents in the job index.
func (m *Machine) AwaitedRuns() int { return len(m.jobs.dependents) }
