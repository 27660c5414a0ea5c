package route

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"
)

func servedVersion(model string, version uint64) *weirv1.ServedVersion {
	return &weirv1.ServedVersion{Model: model, Version: version, Digest: fmt.Sprintf("%s%d", model, version)}
}

func table() *weirv1.Routes {
	return &weirv1.Routes{
		Index: 7,
		Routes: []*weirv1.Route{
			{Name: "alone", Version: servedVersion("digits", 1), Pool: DedicatedPool("alone")},
			{Name: "digits", Version: servedVersion("digits", 2), Trial: &weirv1.Trial{Version: servedVersion("other", 9)}, Pool: Shared},
			{Name: "loading", Pool: Shared},
		},
		Pools: []*weirv1.Pool{{Name: DedicatedPool("alone")}, {Name: Shared, Processes: []*weirv1.ServingProcess{{TaskId: "pool/shared/1/serve/0/1"}}}},
		Models: []*weirv1.ServedModel{
			{Name: "digits", Versions: []*weirv1.ServedVersion{servedVersion("digits", 1), servedVersion("digits", 2), servedVersion("digits", 3)}, Aliases: map[string]uint64{"champion": 1}},
			{Name: "kept", Versions: []*weirv1.ServedVersion{servedVersion("kept", 4)}},
		},
	}
}

func TestFindResolvesNameAndVersion(t *testing.T) {
	for _, c := range []struct {
		name, version string
		model         string // of the resolved version; "" if the route chooses
		number        uint64
		pool, problem string
	}{
		{name: "digits", pool: Shared},
		{name: "alone", pool: DedicatedPool("alone")},
		{name: "digits", version: "3", model: "digits", number: 3, pool: Shared},
		{name: "digits", version: "latest", model: "digits", number: 3, pool: Shared},
		{name: "digits", version: "champion", model: "digits", number: 1, pool: Shared},
		{name: "digits", version: "sha256-digits1", model: "digits", number: 1, pool: Shared},
		{name: "digits", version: "9", model: "other", number: 9, pool: Shared}, // the candidate
		{name: "alone", version: "2", model: "digits", number: 2, pool: DedicatedPool("alone")},
		{name: "kept", version: "4", model: "kept", number: 4, pool: Shared},
		{name: "alone", version: "17.1.400", model: "digits", number: 400, pool: DedicatedPool("alone")}, // a checkpoint
		{name: "nobody", version: "17.1.400", number: 400, pool: Shared},
		{name: "kept", problem: "model kept is not deployed"},
		{name: "loading", problem: "no version of loading is serving yet"},
		{name: "digits", version: "8", problem: `model digits has no version "8"`},
		{name: "digits", version: "sha256-", problem: "no version"},
		{name: "nobody", problem: `deployment "nobody" not found`},
		{name: "nobody", version: "1", problem: `deployment or model "nobody" not found`},
	} {
		target, err := Find(table(), c.name, c.version)
		missing := new(NotFound)
		if c.problem != "" {
			if !errors.As(err, &missing) || !strings.Contains(err.Error(), c.problem) {
				t.Errorf("%s@%s: error %v, want one about %q", c.name, c.version, err, c.problem)
			}
			continue
		}
		if err != nil || target.Version.GetModel() != c.model || target.Version.GetVersion() != c.number || target.Pool.GetName() != c.pool {
			t.Errorf("%s@%s: found %v in pool %v, error %v", c.name, c.version, target.Version, target.Pool, err)
		}
	}
	if _, err := Find(nil, "digits", ""); err == nil {
		t.Error("Find succeeded without a table")
	}
}

func TestMergeAppliesDeltas(t *testing.T) {
	names := rapid.SampledFrom([]string{"a", "b", "c", "d", "e", "f"})
	rapid.Check(t, func(t *rapid.T) {
		now := map[string]uint64{}
		var merged *weirv1.Routes
		for index := uint64(1); index < 8; index++ {
			part := &weirv1.Routes{Index: index, Gone: new(weirv1.RoutesGone)}
			if merged != nil {
				part.Since = merged.Index
			}
			for _, name := range rapid.SliceOfDistinct(names, rapid.ID[string]).Draw(t, "changed") {
				if _, known := now[name]; known && rapid.Bool().Draw(t, "goes") {
					delete(now, name)
					part.Gone.Routes = append(part.Gone.Routes, name)
				} else {
					now[name] = index
					part.Routes = append(part.Routes, &weirv1.Route{Name: name, Version: &weirv1.ServedVersion{Version: index}})
				}
			}
			slices.SortFunc(part.Routes, byName)
			slices.Sort(part.Gone.Routes)
			before := proto.CloneOf(merged)
			next, err := Merge(merged, part)
			if err != nil {
				t.Fatal(err)
			}
			if !proto.Equal(before, merged) {
				t.Fatal("Merge modified its input")
			}
			merged = next
			if len(merged.Routes) != len(now) || !slices.IsSortedFunc(merged.Routes, byName) {
				t.Fatalf("%v, want the names of %v in order", merged.Routes, now)
			}
			for name, version := range now {
				if Route(merged, name).GetVersion().GetVersion() != version {
					t.Fatalf("route %s is %v, want version %d", name, Route(merged, name), version)
				}
			}
		}
	})
	if _, err := Merge(&weirv1.Routes{Index: 3}, &weirv1.Routes{Index: 5, Since: 4}); !errors.Is(err, ErrGap) {
		t.Errorf("delta for an unknown table: got %v, want ErrGap", err)
	}
}

func processes(nodes, perNode int) (list []*weirv1.ServingProcess) {
	for i := range nodes * perNode {
		list = append(list, &weirv1.ServingProcess{TaskId: fmt.Sprintf("pool/shared/1/serve/%d/1", i), Node: fmt.Sprint("n", i%nodes)})
	}
	return list
}

func TestModelsSpreadOverProcessesAndNodes(t *testing.T) {
	list := processes(3, 2)
	held := make(map[string]int)
	const models = 6000
	for i := range models {
		holders := Holders(fmt.Sprint("model", i), 2, list)
		if len(holders) != 2 || holders[0].Node == holders[1].Node {
			t.Fatalf("two replicas are held by %v", holders)
		}
		for _, p := range holders {
			held[p.TaskId]++
		}
	}
	for id, n := range held {
		if mean := 2 * models / len(list); n < mean*8/10 || n > mean*12/10 {
			t.Errorf("%s holds %d models, the mean is %d", id, n, mean)
		}
	}
}

func TestAddingAProcessMovesFewModels(t *testing.T) {
	before, after := processes(5, 1), processes(6, 1)
	moved := 0
	const models = 6000
	for i := range models {
		name := fmt.Sprint("model", i)
		oldHolder, newHolder := Holders(name, 1, before)[0], Holders(name, 1, after)[0]
		if oldHolder.TaskId != newHolder.TaskId {
			moved++
			if newHolder.TaskId != after[5].TaskId {
				t.Fatalf("%s moved from %s to the existing process %s", name, oldHolder.TaskId, newHolder.TaskId)
			}
		}
	}
	if moved < models/6*8/10 || moved > models/6*12/10 {
		t.Errorf("%d of %d models moved to the sixth process", moved, models)
	}
	successor := processes(5, 1)
	successor[2].TaskId = "pool/shared/1/serve/2/7"
	for i := range models {
		name := fmt.Sprint("model", i)
		if oldHolder, newHolder := Holders(name, 1, before)[0], Holders(name, 1, successor)[0]; taskSlot(oldHolder.TaskId) != taskSlot(newHolder.TaskId) {
			t.Fatalf("%s moved from %s to %s when another process was replaced", name, oldHolder.TaskId, newHolder.TaskId)
		}
	}
}
