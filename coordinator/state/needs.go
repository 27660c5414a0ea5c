package state

import (
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/training"
)

// A step does not need all its empty places equally. This file says which of them it needs to get on at all, which make it whole, and which are
// spare.

// demand is a set of places that are filled together or not at all.
type demand struct {
	kind   schedule.Kind
	places []schedule.Place
}

// demandsOf sorts the empty places of a step by how much it needs them. A training that cannot get on asks for the least that would let it,
// and for nothing else: more would only be room that it holds while it waits.
func demandsOf(step *weirv1.Step, places []schedule.Place) []demand {
	if len(places) == 0 || step.Yield != nil {
		return nil
	}
	if !trains(step) {
		return []demand{{schedule.Start, places}}
	}
	kind := schedule.Start
	if holdsRoom(step) {
		kind = schedule.Stalled
	}
	if !goesOnShort(step) {
		if needed, _ := take(places, shortfall(step, live)); len(needed) > 0 {
			return []demand{{kind, needed}}
		}
		return nil // It gets no spares before it has begun.
	}
	if needed, _ := take(places, leastToGoOn(step, live)); len(needed) > 0 {
		return []demand{{kind, needed}}
	}
	return oneByOne(step, places, live)
}

// oneByOne returns the demands of a training that goes on meanwhile. stays says which processes it can count on. Spares wait until it is whole.
func oneByOne(step *weirv1.Step, places []schedule.Place, stays func(*weirv1.Task) bool) (demands []demand) {
	repairs, rest := take(places, shortfall(step, stays))
	for _, place := range repairs {
		demands = append(demands, demand{schedule.Repair, []schedule.Place{place}})
	}
	for _, place := range rest {
		if len(repairs) == 0 && isBegun(step) {
			demands = append(demands, demand{schedule.Spare, []schedule.Place{place}})
		}
	}
	return demands
}

// goesOnShort reports whether a training works while some of its places are empty.
func goesOnShort(step *weirv1.Step) bool {
	if isBegun(step) {
		return len(step.Assignment.Copies) > 0 && knowsCopies(step)
	}
	return step.StartsShort && knowsCopies(step)
}

// runsShort reports whether a training that may start short has enough processes that run.
func runsShort(step *weirv1.Step) bool {
	if !step.StartsShort {
		return false
	}
	lacking := leastToGoOn(step, func(task *weirv1.Task) bool { return task.State == weirv1.TaskState_TASK_STATE_RUNNING })
	return lacking[weirv1.Role_ROLE_WORKER] <= 0 && lacking[weirv1.Role_ROLE_PS] <= 0
}

// take returns the first places of each role, as many as wanted says, and the others.
func take(places []schedule.Place, wanted map[weirv1.Role]int) (taken, rest []schedule.Place) {
	counted := make(map[weirv1.Role]int)
	for _, place := range places {
		if counted[place.Role]++; counted[place.Role] <= wanted[place.Role] {
			taken = append(taken, place)
		} else {
			rest = append(rest, place)
		}
	}
	return taken, rest
}

func staying(step *weirv1.Step, role weirv1.Role, stays func(*weirv1.Task) bool) []*weirv1.Task {
	return slices.DeleteFunc(holders(step, role), func(task *weirv1.Task) bool { return !stays(task) })
}

// shortfall returns how many processes of each role a step lacks of its least size.
func shortfall(step *weirv1.Step, stays func(*weirv1.Task) bool) map[weirv1.Role]int {
	lacking := make(map[weirv1.Role]int)
	for _, group := range step.Groups {
		if n := int(group.Count) - len(staying(step, group.Role, stays)); n > 0 {
			lacking[group.Role] = n
		}
	}
	return lacking
}

func hasLeastSize(step *weirv1.Step, stays func(*weirv1.Task) bool) bool {
	return len(shortfall(step, stays)) == 0
}

// leastToGoOn returns how many more processes of each role a training needs to make versions.
func leastToGoOn(step *weirv1.Step, stays func(*weirv1.Task) bool) map[weirv1.Role]int {
	workers, servers := staying(step, weirv1.Role_ROLE_WORKER, stays), staying(step, weirv1.Role_ROLE_PS, stays)
	lacking := map[weirv1.Role]int{weirv1.Role_ROLE_WORKER: 1 - len(workers)}
	if !isBegun(step) || !hasAllPartitions(step, servers) {
		lacking[weirv1.Role_ROLE_PS] = leastServers(step) - len(servers)
	}
	return lacking
}

// hasAllPartitions reports whether these servers have a copy of each partition between them.
func hasAllPartitions(step *weirv1.Step, servers []*weirv1.Task) bool {
	return !isLost(training.GangOf(step.Assignment).Partitions, serversOf(step, crew{servers: servers}))
}

// leastServers returns how few servers can restore the checkpoint of a training. Without one the size of its state is not known: it needs all.
func leastServers(step *weirv1.Step) int {
	group := groupOf(step, weirv1.Role_ROLE_PS)
	all, half := uint64(group.GetCount()), group.GetResources().GetMemoryBytes()/2
	switch {
	case step.Checkpoint == nil:
		return int(all)
	case half == 0:
		return int(min(all, 1))
	}
	return int(min(all, step.Checkpoint.RawBytes/half+1))
}

// gangsFor returns demands as the scheduler sees them. The first has this key, unless it is spare; the keys of the others begin with it.
func gangsFor(run *weirv1.Run, step *weirv1.Step, key string, demands []demand) (gangs []schedule.Gang) {
	if len(demands) == 0 {
		return nil
	}
	gang := gangOf(run, step, nil)
	if trains(step) {
		gang.Kin = run.Id + "/" + step.Name
	}
	for i, d := range demands {
		gang.Key, gang.Kind, gang.Places = key, d.kind, d.places
		if i > 0 || d.kind == schedule.Spare {
			id, _ := ParseTaskID(d.places[0].TaskID) // it was made from one
			gang.Key = fmt.Sprintf("%s/%s-%d", key, RoleName(id.Role), id.Index)
		}
		gangs = append(gangs, gang)
	}
	return gangs
}
