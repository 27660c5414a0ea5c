package worker_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/weir-ml/weir/workflow"
)

// scenarios are topologies and faults that must not change the result of a job.
var scenarios = map[string]func(g *gang){
	"three servers": func(g *gang) { g.begin(2, 3) },
	"a lost worker": func(g *gang) {
		seen := g.afterCheckpoint(14)
		g.begin(2, 2)
		<-seen
		g.replaceWorker(0)
	},
	"a lost server": func(g *gang) {
		seen := g.afterCheckpoint(14)
		g.begin(2, 2)
		<-seen
		g.replaceServer(1)
	},
	"cut connections": func(g *gang) {
		g.cutConnections(1)
		g.begin(3, 2)
	},
	"moving replicas": func(g *gang) {
		seen := g.afterCheckpoint(7)
		g.begin(4, 2)
		for _, workers := range []int{1, 3, 2} {
			<-seen
			if g.hasFinished() {
				return
			}
			g.reassign(workers)
			seen = g.afterCheckpoint(g.committed() + 1)
		}
	},
}

// trainOnce returns the result of a job with one worker and one server.
func trainOnce(t *testing.T, mutate func(config *workflow.TrainConfig)) (r result) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		config := trainConfig(t)
		mutate(&config)
		g := newGang(t, config)
		g.begin(1, 1)
		r = g.wait()
	})
	return r
}

// sameInScenarios checks that a job has the same result in the named scenarios, or in all if none is named, and returns
// it.
func sameInScenarios(t *testing.T, mutate func(config *workflow.TrainConfig), names ...string) result {
	t.Helper()
	want := trainOnce(t, mutate)
	for name, runScenario := range scenarios {
		if len(names) > 0 && !slices.Contains(names, name) {
			continue
		}
		synctest.Test(t, func(t *testing.T) {
			config := trainConfig(t)
			mutate(&config)
			g := newGang(t, config)
			runScenario(g)
			got := g.wait()
			if got != want || got.Digest == "" {
				t.Errorf("with %s: got %+v, want %+v", name, got, want)
			}
		})
	}
	return want
}
