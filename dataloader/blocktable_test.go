package dataloader

import (
	"math/rand/v2"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/model"
)

// withRemoteTable calls use with a table whose store has latency, and returns that store.
func withRemoteTable(t *testing.T, data Dataset, objects *memoryBlocks, use func(*testing.T, *BlockTable)) *remoteBlocks {
	store := &remoteBlocks{memoryBlocks: objects}
	synctest.Test(t, func(t *testing.T) {
		table, err := data.WithBlocks(&BlockCache{Store: store}).OpenBlocks(t.Context(), refuseFiles)
		if err != nil {
			t.Fatal(err)
		}
		defer table.Close()
		use(t, table)
	})
	return store
}

// D25: a replica waits for the store only at its start, wherever that is.
func TestReplicaWaitsOnlyForItsFirstBlocks(t *testing.T) {
	useSmallBlocks(t)
	files, objects := new(memoryFiles), newMemoryBlocks()
	parts, _ := divideToJSON(t, files.open, ordersOf(files.add("1.csv", ordersCSV(rand.New(rand.NewPCG(1, 2)), 20_000, ""))), &BlockCache{Store: objects})
	for name, c := range map[string]struct {
		replicas       int
		inOrder        bool
		blocksPerRound int // that the replica uses in the time of a request
	}{
		"file order":                {replicas: 1, inOrder: true, blocksPerRound: 12},
		"file order, many replicas": {replicas: 32, inOrder: true, blocksPerRound: 48},
		"shuffled":                  {replicas: 1, blocksPerRound: 24},
		"shuffled, many replicas":   {replicas: 32, blocksPerRound: 2},
	} {
		t.Run(name, func(t *testing.T) {
			withRemoteTable(t, parts.Train, objects, func(t *testing.T, table *BlockTable) {
				p := Plan{Records: table.Records(), Replicas: c.replicas, Batch: 1, Epochs: 1, Seed: 1, Blocks: table.Blocks, InOrder: c.inOrder}
				table.Reserve(p, 1)
				stepTime := 30 * time.Millisecond / time.Duration(c.blocksPerRound*table.recordsPerBlock())
				if c.inOrder {
					stepTime *= time.Duration(c.replicas)
				}
				var ahead Lookahead
				for _, first := range []uint64{p.Steps() / 2, 0} { // a restart, and a rollback
					var waited time.Duration
					for step := first; step < first+p.Steps()/2; step++ {
						start := time.Now()
						ahead.Advance(table, p, step, 0)
						if _, err := table.Batch(p.Draw(nil, step, 0), new(model.Batch), nil); err != nil {
							t.Fatal(err)
						}
						waited += time.Since(start)
						time.Sleep(stepTime)
					}
					if waited > 60*time.Millisecond {
						t.Errorf("from step %d, the replica waited for %s of simulated time", first, waited)
					}
				}
			})
		})
	}
}

func TestScatteredRecordsAreFetchedTogetherAndOnce(t *testing.T) {
	useSmallBlocks(t)
	files, objects := new(memoryFiles), newMemoryBlocks()
	parts, _ := divideToJSON(t, files.open, ordersOf(files.add("1.csv", ordersCSV(rand.New(rand.NewPCG(1, 2)), 4000, ""))), &BlockCache{Store: objects})
	blocks := 0
	store := withRemoteTable(t, parts.Train, objects, func(t *testing.T, table *BlockTable) {
		var records []int
		for index, end := range table.ends {
			records = append(records, table.start(index), end-1)
		}
		blocks = len(table.ends)
		for ; len(records) > 0; records = records[min(3, len(records)):] {
			table.ExpectAscending(records)
			if _, err := table.Batch(records[:min(3, len(records))], new(model.Batch), nil); err != nil {
				t.Fatal(err)
			}
			if len(table.cached) > 32 {
				t.Fatalf("%d blocks are cached", len(table.cached))
			}
		}
	})
	if store.reads != blocks || store.peak < 24 {
		t.Errorf("%d reads of %d blocks, of which %d were in flight at once", store.reads, blocks, store.peak)
	}
}

func TestKeySamplesAreFetchedTogetherAndOnce(t *testing.T) {
	useSmallBlocks(t)
	files, objects := new(memoryFiles), newMemoryBlocks()
	parts, _ := divideToJSON(t, files.open, ordersOf(manyOrders(files, 30)...), &BlockCache{Store: objects})
	store := withRemoteTable(t, parts.Train, objects, func(t *testing.T, table *BlockTable) {
		first, err := table.SampleKeys(t.Context())
		if second, _ := table.SampleKeys(t.Context()); err != nil || first.NumKeys() == 0 || !reflect.DeepEqual(first, second) {
			t.Errorf("got %v (%v), and then %v", first, err, second)
		}
	})
	if store.reads != 30 || store.peak < 24 {
		t.Errorf("%d reads, of which %d were in flight at once", store.reads, store.peak)
	}
}
