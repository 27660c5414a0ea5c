package routing

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// harness drives a Manager and a state machine directly, without Raft.
type harness struct {
	*testing.T
	*Manager
	machine *state.Machine
	changes *fsm.ServingChanges
	index   uint64
	// table is the copy of a simulated gateway, updated after each entry.
	table *weirv1.Routes
}

func newHarness(t *testing.T, memory uint64) *harness {
	store := fsm.New(changefeed.New(), nil)
	term := leader.New(t.Context(), leader.Config{}, leader.Deps{Store: store, Keyring: keyring.New("s")})
	s := &harness{T: t, Manager: New(term, store), changes: store.FollowServing()}
	store.View(func(m *state.Machine) { s.machine = m })
	s.apply(&weirv1.Entry{Command: &weirv1.Entry_NodeJoined{NodeJoined: &weirv1.Node{
		Name: "n1", Gateway: "n1:8000", Edition: 2, Capacity: &weirv1.Resources{CpuMillis: 2000, MemoryBytes: memory},
	}}})
	return s
}

func (s *harness) apply(entry *weirv1.Entry) error {
	s.index++
	entry.Format, entry.Time = state.Format, timestamppb.New(time.Unix(int64(s.index), 0))
	result := s.machine.Apply(s.index, entry)
	s.changes.Add(s.machine.Changes(), result.Events)
	s.applyChanges(s.machine, s.changes.Take())
	s.rebalance()
	parts, _ := s.RoutesAfter(s.table.GetIndex())
	for _, part := range parts {
		next, err := route.Merge(s.table, part)
		if err != nil {
			s.Fatal(err)
		}
		s.table = next
	}
	return result.Err
}

// settle commits the manager's decisions and starts the requested processes until nothing changes.
func (s *harness) settle() {
	for range 10 {
		sizes, outcomes := s.sizes(s.machine.MinSharedPoolSize()), s.outcomes()
		for _, size := range sizes {
			err := s.apply(sizeEntry(size.PoolSize))
			if err != nil && size.dedicated != nil {
				err = s.apply(sizeEntry(size.dedicated))
			}
			if err != nil && size.failure != nil {
				outcomes = append(outcomes, size.failure)
			}
		}
		served := s.withMoves(outcomes)
		if proto.Size(served) > 0 {
			s.apply(&weirv1.Entry{Command: &weirv1.Entry_Served{Served: served}})
		}
		gangs, _ := s.machine.Waiting(time.Unix(int64(s.index)+1000, 0))
		for _, gang := range gangs {
			id := gang.Tasks[0].TaskID
			for _, node := range s.machine.Connected() { // The state rejects the nodes that do not qualify.
				if s.apply(&weirv1.Entry{Command: &weirv1.Entry_Placements{Placements: &weirv1.Placements{Placements: []*weirv1.Placement{{TaskId: id, Node: node}}}}}) == nil {
					break
				}
			}
			s.apply(&weirv1.Entry{Command: &weirv1.Entry_TaskJoined{TaskJoined: &weirv1.TaskHello{TaskId: id, Pid: 1, Address: id, CpuClass: "avx2", Frames: true}}})
		}
		if len(sizes)+proto.Size(served)+len(gangs) == 0 {
			return
		}
	}
	s.Fatal("the manager does not converge")
}

// deploy deploys a model version whose digest is its number.
func (s *harness) deploy(name string, version int, settings string) {
	s.Helper()
	prev := ""
	if r := route.Route(s.table, name); r != nil {
		prev = r.Version.Digest
	}
	config := fmt.Sprintf(`{"name": %q, "model": {"name": "m", "version": %d, "prefix": "m/%[2]d", "digest": "%[2]d"}, "replicas": 1%s}`, name, version, settings)
	if err := s.apply(&weirv1.Entry{Command: &weirv1.Entry_Deploys{Deploys: &weirv1.Deploys{
		Deployments: []*weirv1.Deploying{{Config: config, Compared: prev}},
	}}}); err != nil {
		s.Fatal(err)
	}
}

// report delivers a load status from a process.
func (s *harness) report(task, deployment string, version, memory uint64, problem string) {
	s.RecordStatuses(task, []*weirv1.HeldStatus{{Deployment: deployment, Version: version, Digest: fmt.Sprint(version), MemoryBytes: memory, Error: problem}})
}

const sharedTask = "pool/shared/1/serve/0/1"

func TestVersionIsRoutedOnceLoaded(t *testing.T) {
	s := newHarness(t, 4<<30)
	s.deploy("a", 1, "")
	s.settle()
	if r := route.Route(s.table, "a"); r != nil {
		t.Fatalf("before a process has the model, the route is %v", r)
	}
	orders := s.Orders(sharedTask)
	if len(orders) != 1 || len(orders[0].GetHeld().Models) != 1 || orders[0].GetHeld().OnlyChanges {
		t.Fatalf("orders = %v", orders)
	}
	s.report(sharedTask, "a", 1, 1<<20, "")
	s.settle()
	target, err := route.Find(s.table, "a", "")
	if err != nil || len(target.Pool.Processes) != 1 || target.Pool.Processes[0].TaskId != sharedTask {
		t.Fatalf("route.Find = %v, %v", target, err)
	}
	s.deploy("a", 2, "")
	s.settle()
	if held := s.Orders(sharedTask)[0].GetHeld(); !held.OnlyChanges || len(held.Models) != 1 || len(held.Models[0].Versions) != 2 {
		t.Errorf("orders for the second version = %v", held)
	}
	s.report(sharedTask, "a", 2, 0, "weights are damaged")
	s.settle()
	if r := route.Route(s.table, "a"); r.GetVersion().GetVersion() != 1 {
		t.Errorf("after a version that cannot be loaded the route is %v", r)
	}
	// A replacement process may find the files corrupted later.
	s.report(sharedTask, "a", 1, 0, "weights are damaged")
	d := stateview.Deployments(s.machine, "a")[0]
	s.FillReplicas(d)
	if len(d.Tasks) != 1 || d.ReadyVersions[0] != 0 || !strings.Contains(Summarize(d), "is not serving m@1: weights are damaged") {
		t.Errorf("summary is %q for %v", Summarize(d), d)
	}
	if full, _ := s.RoutesAfter(0); len(full) != 1 || !proto.Equal(full[0].Routes[0], s.table.Routes[0]) {
		t.Errorf("a new gateway gets %v, want %v", full, s.table)
	}
}

func TestProcessGrowsForItsModels(t *testing.T) {
	s := newHarness(t, 1<<30)
	s.deploy("a", 1, "")
	s.settle()
	s.report(sharedTask, "a", 1, 300<<20, "needs 300 MiB")
	s.settle()
	grown := stateview.PoolOf(s.machine, route.Shared).Resources.MemoryBytes
	if grown < 375<<20 || s.Orders(sharedTask)[0].GetHeld().MemoryBytes < 300<<20 {
		t.Fatalf("the process has %d MiB", grown>>20)
	}
	s.report(sharedTask, "a", 1, 300<<20, "")
	s.settle()

	// A model that does not fit into the shared process gets a dedicated one, once a node has capacity.
	s.deploy("b", 2, "")
	s.settle()
	s.report(sharedTask, "b", 2, 700<<20, "needs 700 MiB")
	for _, size := range s.sizes(1) {
		if err := s.apply(sizeEntry(size.PoolSize)); err == nil {
			t.Fatal("the process grows beyond its node")
		}
		s.apply(sizeEntry(size.dedicated))
	}
	gangs, _ := s.machine.Waiting(time.Unix(1000, 0))
	if len(gangs) != 1 || gangs[0].Tasks[0].TaskID != "deployment/b/1/serve/0/1" || gangs[0].Tasks[0].Resources.MemoryBytes < 700<<20 {
		t.Errorf("waiting gangs = %+v", gangs)
	}
	if route.Route(s.table, "a") == nil {
		t.Error("the other deployment lost its route")
	}
}

func TestVersionThatCrashesProcessesFails(t *testing.T) {
	s := newHarness(t, 4<<30)
	s.deploy("good", 1, "")
	s.settle()
	s.report(sharedTask, "good", 1, 1<<20, "")
	s.settle()
	s.deploy("bad", 2, "")
	s.settle()
	for i := 1; i <= maxCrashes; i++ {
		task := fmt.Sprintf("pool/shared/1/serve/0/%d", i)
		s.apply(&weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: &weirv1.TaskStatus{
			TaskId: task, State: weirv1.TaskState_TASK_STATE_LOST, Exit: &weirv1.Exit{OutOfMemory: true},
		}}})
		s.settle()
	}
	d := stateview.Deployments(s.machine, "bad")[0]
	if d.Next != nil || !strings.Contains(d.Problem, "3 serving processes exited while loading the model; the last one ran out of memory") {
		t.Errorf("after three crashes: %v", d)
	}
	if r := route.Route(s.table, "good"); r == nil {
		t.Error("the other deployment has no route any more")
	}
}

// The memory use of third-party runtimes is known only after they run out.
func TestDedicatedProcessGrowsAfterOOM(t *testing.T) {
	s := newHarness(t, 4<<30)
	s.deploy("large", 1, `, "isolated": true`)
	s.settle()
	prev := stateview.PoolOf(s.machine, route.DedicatedPool("large")).Resources.MemoryBytes
	s.apply(&weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: &weirv1.TaskStatus{
		TaskId: "deployment/large/1/serve/0/1", State: weirv1.TaskState_TASK_STATE_LOST, Exit: &weirv1.Exit{OutOfMemory: true},
	}}})
	s.settle()
	if after := stateview.PoolOf(s.machine, route.DedicatedPool("large")).Resources.MemoryBytes; after != 2*prev {
		t.Errorf("the next process has %d MiB, want twice %d", after>>20, prev>>20)
	}
	s.report("deployment/large/1/serve/0/2", "large", 1, 1<<20, "")
	s.settle()
	if route.Route(s.table, "large") == nil {
		t.Error("the deployment has no route")
	}
}

func TestLargeTablesAreSplit(t *testing.T) {
	table := routeTable{changed: make(chan struct{})}
	var merged *weirv1.Routes
	for index := uint64(1); index <= 2; index++ {
		change := &weirv1.Routes{Index: index, Gone: new(weirv1.RoutesGone)}
		for i := range 5000 {
			change.Routes = append(change.Routes, &weirv1.Route{
				Name: fmt.Sprintf("d%05d", 3000*int(index)+i), Version: &weirv1.ServedVersion{Prefix: strings.Repeat("x", 1000)},
			})
		}
		if index == 2 {
			change.Gone.Routes = []string{"d03000"}
		}
		table.add(change)
		parts, _ := table.updatesAfter(merged.GetIndex())
		for i, part := range parts {
			next, err := route.Merge(merged, part)
			if err != nil || next.More != (i < len(parts)-1) || proto.Size(part) > 2*maxPartBytes {
				t.Fatalf("part %d of %d with %d bytes: %v", i, len(parts), proto.Size(part), err)
			}
			merged = next
		}
		if len(parts) < 3 {
			t.Errorf("5 MB were split into only %d parts", len(parts))
		}
	}
	if len(merged.Routes) != 7999 || !slices.EqualFunc(merged.Routes, table.current.Routes, func(a, b *weirv1.Route) bool { return a == b }) {
		t.Errorf("the parts merge to %d routes, want %d", len(merged.Routes), len(table.current.Routes))
	}
}

// As the pool is resized, each deployment stays on as many processes as it has replicas.
func TestPlacementFollowsPoolSize(t *testing.T) {
	s := newHarness(t, 64<<30)
	for i := range 20 {
		s.deploy(fmt.Sprint("d", i), 1, "")
	}
	s.deploy("wide", 1, `, "replicas": 5`)
	s.settle()
	check := func(processes int) {
		t.Helper()
		counts := make(map[string]int)
		for _, process := range stateview.PoolOf(s.machine, route.Shared).Processes {
			for name := range s.processes[process.TaskId].desired {
				counts[name]++
			}
		}
		if got := len(stateview.PoolOf(s.machine, route.Shared).Processes); got != processes || counts["wide"] != processes || counts["d7"] != 1 || len(counts) != 21 {
			t.Errorf("%d processes hold %v", got, counts)
		}
	}
	check(5)
	scale := &weirv1.DeploymentScales{Scales: []*weirv1.DeploymentScale{{Deployment: "wide", Replicas: 2}}}
	s.apply(&weirv1.Entry{Command: &weirv1.Entry_ScaleDeployments{ScaleDeployments: scale}})
	s.settle()
	check(2)
	if ids := s.assigned["wide"]; len(ids) != 2 || !slices.IsSorted(ids) {
		t.Errorf("the largest deployment is placed on %v", ids)
	}
}

func TestVersionWithADefectOnlyKeepsServing(t *testing.T) {
	s := newHarness(t, 4<<30)
	deploy := func(name string, version int, settings, defect string) {
		s.deploy(name, version, settings)
		for range 2 { // New processes report in the second round.
			s.settle()
			for _, spec := range stateview.Desired(s.machine) {
				s.RecordStatuses(spec.TaskId, []*weirv1.HeldStatus{{Deployment: name, Version: uint64(version), Digest: fmt.Sprint(version), Defect: defect}})
			}
		}
		s.settle()
	}
	deploy("old", 1, "", "") // An earlier release reports no defects.
	deploy("old", 1, `, "isolated": true`, "push it again")
	deploy("old", 2, "", "")
	deploy("old", 1, "", "push it again")
	if d := s.machine.DeploymentByName("old"); d.Version != 1 || d.Pool != "" || d.Problem != "" {
		t.Errorf("the deployment could not be moved and rolled back: %v", d)
	}
	deploy("new", 1, "", "push it again")
	if d := s.machine.DeploymentByName("new"); d.GetVersion() != 0 || d.GetProblem() != "m@1 was imported incorrectly: push it again" {
		t.Errorf("the new deployment is %v", d)
	}
}
