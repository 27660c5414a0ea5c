package state_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
)

// gatewayJoined returns the entry for a node with a gateway, which lets deployments share a pool.
func gatewayJoined(name string) *weirv1.Entry {
	entry := nodeJoined(name)
	entry.GetNodeJoined().Gateway, entry.GetNodeJoined().Edition = name+":8000", 2
	return entry
}

func deployConfigs(compared string, configs ...string) *weirv1.Entry {
	requests := make([]*weirv1.Deploying, len(configs))
	for i, config := range configs {
		requests[i] = &weirv1.Deploying{Config: config}
	}
	return deployEntry(compared, requests...)
}

// config returns the settings of a deployment of version 1 of the model m, followed by settings.
func config(name, settings string) string {
	if !strings.Contains(settings, "replicas") {
		settings += `, "replicas": 1`
	}
	return fmt.Sprintf(`{"name": %q, "model": {"name": "m", "version": 1, "prefix": "models/m/1", "digest": "one"}%s}`, name, settings)
}

func loadedEntry(deployment string, version uint64, digest, problem string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Served{Served: &weirv1.Servings{Outcomes: []*weirv1.Serving{
		{Deployment: deployment, Version: version, Digest: digest, Error: problem},
	}}}}
}

func poolSize(pool string, processes uint32, memory uint64) *weirv1.Entry {
	size := &weirv1.PoolSize{Pool: pool, Processes: processes}
	if memory > 0 {
		size.Resources = &weirv1.Resources{MemoryBytes: memory}
	}
	return &weirv1.Entry{Command: &weirv1.Entry_PoolSize{PoolSize: size}}
}

// framesJoined returns the hello of a process that supports the frame protocol.
func framesJoined(id string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_TaskJoined{TaskJoined: &weirv1.TaskHello{TaskId: id, Pid: 7, Address: "host:" + id, CpuClass: "avx2", Frames: true}}}
}

func (l *log) deployment(t testing.TB, name string) *weirv1.Deployment {
	t.Helper()
	found := stateview.Deployments(l.Machine, name)
	if len(found) != 1 {
		t.Fatalf("%d deployments are named %s, want 1", len(found), name)
	}
	return found[0]
}

func (l *log) routeOf(name string) *weirv1.Route {
	s, _ := stateview.ServedOf(l.Machine, name)
	return s.Route
}

func TestDeploymentsShareProcesses(t *testing.T) {
	l := newLog()
	l.mustApply(t, gatewayJoined("n1"))
	l.mustApply(t, deployConfigs("", config("a", ""), config("b", `, "replicas": 2`), config("c", `, "isolated": true`)))
	if l.MinSharedPoolSize() != 2 {
		t.Errorf("the largest deployment needs %d processes, want 2", l.MinSharedPoolSize())
	}
	l.mustApply(t, poolSize(route.Shared, 2, 0))
	l.place(t)
	var ids []string
	for _, spec := range stateview.Desired(l.Machine) {
		ids = append(ids, spec.TaskId)
	}
	if want := []string{"pool/shared/1/serve/0/1", "pool/shared/1/serve/1/1", "deployment/c/1/serve/0/1"}; !slices.Equal(ids, want) {
		t.Fatalf("processes %v, want %v", ids, want)
	}
	for _, id := range ids {
		l.mustApply(t, framesJoined(id))
	}
	if pool := stateview.PoolOf(l.Machine, route.Shared); len(pool.Processes) != 2 || !pool.Processes[0].Frames {
		t.Errorf("the shared pool is %v", pool)
	}
	for name, want := range map[string]string{"a": route.Shared, "b": route.Shared, "c": route.DedicatedPool("c")} {
		if l.routeOf(name) != nil {
			t.Errorf("%s has a route before its model is loaded", name)
		}
		l.mustApply(t, loadedEntry(name, 1, "one", ""))
		if r := l.routeOf(name); r.GetVersion().GetDigest() != "one" || r.Pool != want {
			t.Errorf("the route of %s is %v, want pool %s", name, r, want)
		}
	}
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_DeleteDeployment{DeleteDeployment: "b"}})
	if _, ok := stateview.ServedOf(l.Machine, "b"); ok || l.MinSharedPoolSize() != 1 {
		t.Errorf("after b was deleted, %d processes are needed, want 1", l.MinSharedPoolSize())
	}
}

func TestCurrentVersionServesUntilNextIsLoaded(t *testing.T) {
	l := newLog()
	l.mustApply(t, gatewayJoined("n1"))
	l.mustApply(t, deployConfigs("", config("a", "")))
	l.mustApply(t, loadedEntry("a", 1, "one", ""))
	next := edit.All(config("a", `, "change_inputs": true`), `"version": 1`, `"version": 2`, `"one"`, `"two"`)
	l.mustApply(t, deployConfigs("one", next))
	l.mustApply(t, loadedEntry("a", 2, "of another model", ""))
	if r := l.routeOf("a"); r.Version.Version != 1 {
		t.Fatalf("version %d is served before it is loaded", r.Version.Version)
	}
	s, _ := stateview.ServedOf(l.Machine, "a")
	if len(s.Loads) != 1 || len(s.Loads[0].Versions) != 2 || len(s.Loads[0].Awaited) != 1 {
		t.Errorf("load requests %+v, want both versions", s.Loads)
	}
	l.mustApply(t, loadedEntry("a", 2, "two", "weights are damaged"))
	if d := l.deployment(t, "a"); d.Version != 1 || d.Next != nil || !strings.Contains(d.Problem, "damaged") {
		t.Errorf("after a version that cannot be loaded: %v", d)
	}
	l.mustApply(t, deployConfigs("one", next))
	l.mustApply(t, loadedEntry("a", 2, "two", ""))
	if r := l.routeOf("a"); r.Version.Version != 2 || r.Previous.GetVersion() != 1 {
		t.Errorf("after the exchange the route is %v", r)
	}
}

func TestZeroReplicaDeploymentIsRoutedImmediately(t *testing.T) {
	l := newLog()
	l.mustApply(t, gatewayJoined("n1"))
	l.mustApply(t, deployConfigs("", config("a", `, "replicas": "0..8"`)))
	if r := l.routeOf("a"); r == nil || r.Replicas != 0 {
		t.Fatalf("the route is %v, want one without replicas", r)
	}
	if s, _ := stateview.ServedOf(l.Machine, "a"); len(s.Loads) != 0 || l.MinSharedPoolSize() != 1 {
		t.Errorf("load requests %v, %d processes needed; want 1 process that loads on demand", s.Loads, l.MinSharedPoolSize())
	}
	scale := func(replicas uint32) *weirv1.Entry {
		return &weirv1.Entry{Command: &weirv1.Entry_ScaleDeployments{ScaleDeployments: &weirv1.DeploymentScales{
			Scales: []*weirv1.DeploymentScale{{Deployment: "a", Replicas: replicas}},
		}}}
	}
	for desired, want := range map[uint32]uint32{3: 3, 20: 8, 0: 0} {
		l.mustApply(t, scale(desired))
		if got := l.deployment(t, "a").Replicas; got != want {
			t.Errorf("scaled to %d replicas: got %d, want %d", desired, got, want)
		}
	}
}

func TestPoolResizeIsLimitedByNodeCapacity(t *testing.T) {
	l := newLog()
	l.mustApply(t, gatewayJoined("n1")) // 4 GiB
	l.mustApply(t, deployConfigs("", config("a", "")))
	l.mustApply(t, poolSize(route.Shared, 1, 0))
	l.place(t)
	l.mustApply(t, poolSize(route.Shared, 1, 3<<30))
	if used := l.Nodes()[0].Used.MemoryBytes; used != 3<<30 {
		t.Errorf("%d MiB are reserved, want 3072", used>>20)
	}
	if got := l.ServingSizes("n1")["pool/shared/1/serve/0/1"].GetMemoryBytes(); got != 3<<30 {
		t.Errorf("ServingSizes has %d bytes, want 3 GiB", got)
	}
	if result := l.apply(poolSize(route.Shared, 1, 5<<30)); !errors.Is(result.Err, rules.ErrStale) {
		t.Errorf("a process larger than its node: %v", result.Err)
	}
}

// A deployment from an earlier format keeps its processes and addresses across later deploys. A deploy step that is in
// progress during the upgrade finishes normally.
func TestDeploymentsSurviveFormatUpgrade(t *testing.T) {
	l := newLog()
	l.format = 2
	l.mustApply(t, nodeJoined("n1"))
	replica := l.export(t, "A")[0]
	l.mustApply(t, servingEntry(replica, 1, ""))
	l.export(t, "B") // waits for its version

	l.format = 0
	l.mustApply(t, gatewayJoined("n1"))
	if r := l.routeOf("d"); r.GetVersion().GetVersion() != 1 || r.Pool != route.DedicatedPool("d") {
		t.Fatalf("under the new rules the route is %v", r)
	}
	if version := l.desiredVersion(replica); version != 2 {
		t.Fatalf("the task must load version %d, want 2", version)
	}
	l.mustApply(t, servingEntry(replica, 2, ""))
	if run := l.run(t, "B"); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || l.routeOf("d").Version.Version != 2 {
		t.Fatalf("run is %v, the route %v", run.State, l.routeOf("d"))
	}
	l.mustApply(t, deployConfigs("d", edit.First(config("d", `, "change_inputs": true`), `"version": 1`, `"version": 3`)))
	l.mustApply(t, servingEntry(replica, 3, ""))
	if d := l.deployment(t, "d"); d.Version != 3 || d.Pool != "" || len(d.Tasks) != 1 || d.Tasks[0].Id != replica {
		t.Errorf("after another version: %v", d)
	}
}

func TestTenThousandDeployments(t *testing.T) {
	l := newLog()
	l.mustApply(t, gatewayJoined("n1"))
	const total, batchSize = 10_000, 1000
	startedAt := time.Now()
	for i := 0; i < total; i += batchSize {
		var configs []string
		for j := range batchSize {
			configs = append(configs, config(fmt.Sprintf("d%06d", (i+j)*7919%total), `, "replicas": "0..1"`))
		}
		l.mustApply(t, deployConfigs("", configs...))
	}
	t.Logf("%d deployments in %v", total, time.Since(startedAt))
	if names := stateview.DeploymentNames(l.Machine); len(names) != total || !slices.IsSorted(names) {
		t.Fatalf("%d deployments, sorted: %v", len(names), slices.IsSorted(names))
	}
	startedAt = time.Now()
	frozen, err := l.Freeze()
	t.Logf("a snapshot blocks entries for %v", time.Since(startedAt))
	if err != nil {
		t.Fatal(err)
	}
	startedAt = time.Now()
	l.mustApply(t, loadedEntry("d000001", 1, "one", ""))
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_DeleteDeployment{DeleteDeployment: "d000002"}})
	l.Waiting(l.now)
	t.Logf("two entries and a call of Waiting take %v", time.Since(startedAt))
	written, err := frozen.WriteTo(new(strings.Builder))
	t.Logf("a snapshot has %d MiB", written>>20)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.CheckIndex(); err != nil {
		t.Error(err)
	}
}

// randomPool draws an entry that concerns serving pools.
func randomPool(t *rapid.T, node string, number uint64) *weirv1.Entry {
	name := rapid.SampledFrom([]string{"d", "e"}).Draw(t, "deployment")
	settings := rapid.SampledFrom([]string{"", `, "replicas": 3`, `, "replicas": "0..4"`, `, "isolated": true`}).Draw(t, "settings")
	pool := rapid.SampledFrom([]string{route.Shared, route.DedicatedPool("d"), route.DedicatedPool("e")}).Draw(t, "pool")
	return rapid.SampledFrom([]*weirv1.Entry{
		gatewayJoined(node),
		deployConfigs("one", config(name, settings)),
		loadedEntry(name, 1, "one", ""),
		loadedEntry(name, 1, "one", "broken"),
		poolSize(pool, uint32(number), number<<29),
		{Command: &weirv1.Entry_ScaleDeployments{ScaleDeployments: &weirv1.DeploymentScales{
			Scales: []*weirv1.DeploymentScale{{Deployment: name, Replicas: uint32(number)}},
		}}},
	}).Draw(t, "about pools")
}
