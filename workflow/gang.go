package workflow

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// DefaultCheckpointEvery is the one distance between checkpoints that a training may exceed to save time.
const DefaultCheckpointEvery = 100

// gangSettings are those of all trainings: who carries what, and how it goes on after a failure.
var gangSettings = []Setting{
	{Name: "replicas", Default: 4, Early: true, Type: Type{Kind: Integer, Range: between(1, maxGang)}, Doc: "Number of logical data-parallel workers. Part of the experiment: it changes the result."},
	{Name: "partitions", Default: 6, Early: true, Type: Type{Kind: Integer, Range: between(1, maxGang)}, Doc: "Number of slices of the parameters. Part of the experiment."},
	{Name: "workers", Default: 2, Early: true, Type: Type{Kind: Elastic, Range: between(1, maxGang)}, Doc: "Processes that carry the replicas, at most one for each. They change the speed, not the result. With a range such as 2..8 the training starts with the least number, grows into idle room, and gives that back when other work needs it."},
	{Name: "servers", Default: 2, Early: true, Type: Type{Kind: Integer, Range: between(1, maxGang)}, Doc: "Processes that carry the partitions, at most one for each. They change the speed, not the result."},
	{Name: "copies", Type: Type{Kind: Integer, Range: between(1, 16)}, Doc: "Copies of each partition, each on another server. While one of them lives, a lost server or node takes nothing with it; they change the memory of the servers and the speed, not the result. By default 2 where the servers are on several nodes, otherwise 1."},
	{Name: "checkpoint_every", Default: DefaultCheckpointEvery, Type: Type{Kind: Integer, Range: between(1, 1<<31)}, Doc: "Training steps between checkpoints. Others come by time, at least one a minute, and the last version always has one. One is left out while another is being written. At 100, the default, a training with two copies spends at most 1 % of its time on them."},
	// One to go back to, and two in case that it is damaged: storage fails in batches.
	{Name: "checkpoint_keep", Default: 3, Type: Type{Kind: Integer, Range: between(1, 1000)}, Doc: "Checkpoints that are kept, the newest ones. Older ones are deleted."},
	{Name: "clip_norm", Type: Type{Kind: Number, Range: above(0)}, Doc: "Greatest norm of the mean gradient over all parameters; a longer one is scaled down to it. No limit by default."},
	{Name: "non_finite", Default: "fail", Type: choice("fail", "skip"), Doc: "What a gradient with NaN or infinity in it, or in its squares, does: fail the step, or skip that training step, which then changes nothing and is counted."},
}

func gangSetting(name string) Setting {
	return gangSettings[slices.IndexFunc(gangSettings, func(s Setting) bool { return s.Name == name })]
}

// gangRule fits processes to what they carry: workers to so many leaves, and servers to partitions and their copies.
func gangRule(config map[string]any, with *node, leaves uint64, of string) (setting, problem string) {
	for _, gang := range []struct {
		role, of string
		parts    uint64
	}{{"workers", of, leaves}, {"servers", "partitions", unsigned(config["partitions"])}} {
		_, processes := extent(config[gang.role])
		if processes <= gang.parts {
			continue
		}
		if with.get(gang.role) != nil {
			return gang.role, fmt.Sprintf("%d %s for %d %s: each needs at least one", processes, gang.role, gang.parts, gang.of)
		}
		config[gang.role] = gang.parts
	}
	if copies, given := config["copies"]; given && unsigned(copies) > unsigned(config["servers"]) {
		return "copies", fmt.Sprintf("%d copies on %d servers: each needs another server", unsigned(copies), unsigned(config["servers"]))
	}
	return "", ""
}

// wantWorkers completes "must be …".
const wantWorkers = "a number such as 4, or a range such as 2..8"

// ParseWorkers reads a number of workers such as 4, or a range such as 2..8. The error completes "must be …".
func ParseWorkers(text string) (Replicas, error) {
	r, err := ParseReplicas(text)
	switch {
	case errors.Is(err, errNoReplicas):
		return r, errors.New(wantWorkers)
	case min(r.Least, r.Most) < 1 || max(r.Least, r.Most) > maxGang:
		return r, fmt.Errorf("from 1 to %d", maxGang)
	}
	return r, err
}

// CountOf returns the number of processes in a group, or its range.
func CountOf(group *weirv1.TaskGroup) Replicas {
	return Replicas{Least: int(group.GetCount()), Most: int(max(group.GetCount(), group.GetMost()))}
}

// elastic checks a setting of the kind Elastic.
func (c *checker) elastic(t Type, n *node, p place) (any, bool) {
	if n.form == formInteger {
		return c.number(t, n, p)
	}
	if n.form != formText || !strings.Contains(n.text, "..") {
		return c.mismatch(t, n, p)
	}
	r, err := ParseWorkers(n.text)
	if err != nil {
		c.report(n.at, "%s must be %v, got %s", p.path, err, n)
		return nil, false
	}
	return r.String(), true
}

// extent returns the least and the greatest number of processes that a checked setting asks for.
func extent(value any) (least, most uint64) {
	text, isRange := value.(string)
	if !isRange {
		return unsigned(value), unsigned(value)
	}
	r, _ := ParseReplicas(text) // The text was checked.
	return uint64(r.Least), uint64(r.Most)
}

// takeRange takes a range of workers out of the settings of a training, and returns its upper end; 0 without a range. The settings keep the least
// number, so that programs of every release can read them.
func takeRange(config map[string]any) uint32 {
	if _, isRange := config["workers"].(string); !isRange {
		return 0
	}
	least, most := extent(config["workers"])
	config["workers"] = least
	return uint32(most)
}
