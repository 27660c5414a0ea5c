package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/soak"
)

// TestTrainingSurvivesManyFaults injects random faults in quick succession, including during recovery. The seeds are
// fixed; the soak adds random ones.
func TestTrainingSurvivesManyFaults(t *testing.T) {
	t.Parallel()
	digest := referenceDigest(t)
	seeds := budget.Size([]uint64{1}, []uint64{1, 2, 3})
	for range soak.Size(0, 20) {
		seeds = append(seeds, rand.Uint64N(1_000_000))
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { trainWithRandomFaults(t, rand.New(rand.NewPCG(seed, 0)), digest) })
		})
	}
}

func trainWithRandomFaults(t *testing.T, random *rand.Rand, digest string) {
	c := newCluster(t, 3)
	c.network.SetLatency(30 * time.Millisecond) // This slows the job enough for most faults to hit it.
	nodes := map[string]*launcher{"n1": c.startNode("n1"), "n2": c.startNode("n2"), "n3": c.startNode("n3")}
	client := c.client(secret)
	id := c.submit(client, trainingSpec, digitsInputs(t)).Id
	for range 6 {
		<-time.After(time.Duration(random.IntN(400)) * time.Millisecond)
		name := fmt.Sprintf("n%d", 1+random.IntN(3))
		fault := random.IntN(6)
		t.Logf("%v fault %d, node %s", time.Now().Format("05.000"), fault, name)
		switch fault {
		case 0, 1:
			if tasks := nodes[name].tasks(); len(tasks) > 0 {
				nodes[name].kill(tasks[random.IntN(len(tasks))])
			}
		case 2: // Restart a node.
			nodes[name].stop()
			nodes[name] = c.startNode(name)
		case 3: // Partition a node, possibly for longer than its lease.
			nodes[name].isolate()
			<-time.After(time.Duration(random.IntN(20)) * time.Second)
			nodes[name].rejoin()
		case 4:
			leader := c.leader()
			c.stop(leader)
			<-time.After(time.Duration(random.IntN(2000)) * time.Millisecond)
			c.start(c.peers[slices.IndexFunc(c.peers, func(p coordinator.Peer) bool { return p.ID == leader })])
		case 5:
			leader := c.leader()
			c.network.Isolate(leader)
			<-time.After(time.Duration(random.IntN(5000)) * time.Millisecond)
			c.network.Rejoin(leader)
		}
	}
	run := c.watch(client, id, nil)
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		t.Fatal(describe(run))
	}
	if got := run.Steps[1].Outputs["digest"]; got != digest {
		t.Errorf("digest is %s, without the faults %s\n%s", got, digest, describe(run))
	}
	// Rule I10: no task outlives its run.
	<-time.After(time.Minute)
	for name, node := range nodes {
		if tasks := node.tasks(); len(tasks) > 0 {
			t.Errorf("node %s still runs %v", name, tasks)
		}
	}
}
