package schedule_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/schedule"
)

// The totals that the queue maintains must equal a recount, also after nodes leave and the settings change (US3).
func TestLoadEqualsARecount(t *testing.T) {
	type work struct {
		node  string // empty while it waits
		bytes int64
	}
	random := rand.New(rand.NewPCG(1, 0))
	queue, all := schedule.New(), make(map[string]work)
	var nodes []schedule.Node
	for i := range 500 {
		key, w := fmt.Sprint("run", random.IntN(8), "/step"), work{bytes: 1 + random.Int64N(9)}
		switch random.IntN(6) {
		case 0:
			nodes = []schedule.Node{node("a", 9000, 100), node("b", 9000, 100)}[:random.IntN(3)]
			queue.SetNodes(nodes)
		case 1:
			queue.Configure(nil)
		case 2:
			delete(all, key)
			queue.Put(key, nil, nil)
		case 3:
			all[key] = w
			queue.Put(key, []schedule.Gang{gang(key, weirv1.Role_ROLE_COMMAND, 1, w.bytes)}, nil)
		default:
			w.node = []string{"a", "b"}[random.IntN(2)]
			all[key] = w
			queue.Put(key, nil, []schedule.Allocation{{Key: key, Held: []schedule.NodeUsage{{Node: w.node, Resources: schedule.Resources{MemoryBytes: w.bytes}}}}})
		}
		var want schedule.TeamLoad
		free := 100 * int64(len(nodes))
		for _, w := range all {
			if w.node == "" {
				want.Waiting, want.Requested.MemoryBytes = want.Waiting+1, want.Requested.MemoryBytes+w.bytes
				continue
			}
			want.Running, want.Reserved.MemoryBytes = want.Running+1, want.Reserved.MemoryBytes+w.bytes
			if int(w.node[0]-'a') < len(nodes) {
				free -= w.bytes
			}
		}
		load := queue.Load()
		got := append(load.Teams, schedule.TeamLoad{})[0]
		got.Requested.CPUMillis = 0
		if got != want || load.Free.MemoryBytes != free {
			t.Fatalf("change %d: got %+v, want %+v with %d bytes free", i, load, want, free)
		}
	}
}
