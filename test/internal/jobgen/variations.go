package jobgen

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
)

// layout is how a job is executed. It must not affect the result.
type layout struct{ workers, servers, copies, checkpointEvery int }

// drawLayout returns a layout for a training step with the given settings.
func drawLayout(random *rand.Rand, config string) (layout, error) {
	var c struct {
		Replicas, Partitions int
		Parallel             struct{ Shards int } `json:"model_parallel"`
	}
	if err := json.Unmarshal([]byte(config), &c); err != nil {
		return layout{}, err
	}
	servers := min(pick(random, 1, 2, 3, 3), c.Partitions)
	return layout{
		workers:         min(pick(random, 1, 2, 2, 3), c.Replicas*max(c.Parallel.Shards, 1)),
		servers:         servers,
		copies:          min(pick(random, 1, 2, 2), servers),
		checkpointEvery: pick(random, 1, 3, 7, 1000),
	}, nil
}

func (l layout) settings() map[string]string {
	return map[string]string{
		"train.workers": fmt.Sprint(l.workers), "train.servers": fmt.Sprint(l.servers),
		"train.copies": fmt.Sprint(l.copies), "train.checkpoint_every": fmt.Sprint(l.checkpointEvery),
	}
}

// drawFaults returns a kill of a server, a kill of a worker and a pause, for a job with the given number of steps.
func (l layout) drawFaults(random *rand.Rand, steps uint64) []*weirv1.Fault {
	draw := func(kind fault.Kind, role fault.Role) *weirv1.Fault {
		f := &weirv1.Fault{Step: "train", Kind: string(kind), Role: weirv1.Role_ROLE_PS, Index: uint32(random.IntN(l.servers))}
		if role == fault.Worker {
			f.Role, f.Index = weirv1.Role_ROLE_WORKER, uint32(random.IntN(l.workers))
		}
		f.Point = string(pick(random, fault.Published, drawPoint(random, role)))
		f.Version = pick(random, random.Uint64N(steps), random.Uint64N(steps), steps-1) // The end of a job has waits of its own.
		return f
	}
	pause := draw(fault.Stop, pick(random, fault.Server, fault.Worker))
	pause.ForMs = pick[uint64](random, 50, 300, 1500)
	return []*weirv1.Fault{draw(fault.Kill, fault.Server), draw(fault.Kill, fault.Worker), pause}
}

// drawPoint returns an injection point that most jobs reach.
func drawPoint(random *rand.Rand, role fault.Role) fault.Point {
	points := slices.DeleteFunc(slices.Clone(fault.AllPoints()), func(p fault.PointInfo) bool {
		return !p.HasRole(role) || (p.Only != "" && p.Only != fault.WithCopies)
	})
	return pick(random, points...).Point
}

// drawChange makes a fork differ from its parent in one way.
func (j *Job) drawChange(random *rand.Rand, request *weirv1.SubmitRunRequest) {
	fork := request.Fork
	set := func(setting, value string) func() {
		return func() { request.Settings["train."+setting] = value }
	}
	changes := []func(){set("clip_norm", "0.05")}
	// Two steps can have more than half of these few records, which a refit refuses to leave out.
	if !j.Has("final.refit") || !j.Has("train.fork.skip_steps") {
		changes = append(changes, func() { fork.SkipSteps = []*weirv1.StepRange{{First: fork.At + 1}} })
	}
	if !j.isLoop() {
		changes = append(changes,
			set("optimizer.rate", "0.005"),
			set("stop_after", fmt.Sprint(fork.At+2)),
			func() { fork.SkipRecords = []uint64{2, 40} },
		)
	}
	continuesSchedule := j.Has("train.from") && j.Has("train.optimizer.schedule")
	if !j.isLoop() && !continuesSchedule {
		changes = append(changes, set("epochs", "4"))
	}
	if j.Has("train.patience") {
		changes = append(changes, set("patience", "6"))
	}
	if j.Has("train.table.optimizer") {
		changes = append(changes, set("table.optimizer.rate", "0.01"))
	}
	pick(random, changes...)()
	if all := j.assignments(); strings.Contains(all["train.model_parallel"], "layers") && all["train.codec"] != "int8" {
		request.Settings["train.model_parallel.shards"] = "3" // This reorders the values of the parent's checkpoint.
	}
}
