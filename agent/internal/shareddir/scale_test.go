package shareddir

import (
	"math/rand/v2"
	"sync"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/test/soak"
)

// The tests of python/weir/reproducible/storage show that a rank has these files, however many tensors it has. The packs are
// far smaller than real ones, which exaggerates the part of the list of files.
func TestRestartOf256RanksReadsTheCheckpointOnce(t *testing.T) {
	soak.Only(t)
	const numMachines, ranksPerMachine, packBytes = 32, 8, 128 << 10
	store := &meteredStore{Store: newStore(t)}
	machines := make([]int, numMachines)
	for i := range machines {
		machines[i] = i
	}
	g := startGang(t, store, 1, nil, machines...)
	random, pack := rand.NewChaCha8([32]byte{}), make([]byte, packBytes)
	for rank := range numMachines * ranksPerMachine {
		for _, name := range []string{"/index", "/changing", "/kept-1-0"} {
			must(random.Read(pack))
			g.write(rank/ranksPerMachine, command.ShareOf(uint32(rank))+name, string(pack))
		}
	}
	saved := g.commit(1)
	store.read.Store(0)
	g = startGang(t, store, 2, []*weirv1.Checkpoint{saved}, machines...)
	var ranks sync.WaitGroup
	for rank := range numMachines * ranksPerMachine {
		ranks.Go(func() {
			if failure := g.fetch(rank%numMachines, rank); failure != "" {
				t.Error(failure)
			}
		})
	}
	ranks.Wait()
	ratio := float64(store.read.Load()) / float64(saved.RawBytes)
	t.Logf("the restart has read %.3f times the checkpoint", ratio)
	if ratio < 1 || ratio > 1.2 {
		t.Error("want between 1 and 1.2")
	}
}
