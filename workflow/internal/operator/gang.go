package operator

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// DefaultCheckpointEvery is the default of checkpoint_every. It is the only interval that a job may exceed to limit the
// cost of checkpoints.
const DefaultCheckpointEvery = 100

// gangSettings are the settings that all training operators share: the layout of the gang, checkpoints and gradient
// guards.
var gangSettings = []Setting{
	{Name: "replicas", Default: 4, Early: true, Type: Type{Kind: Integer, Range: Between(1, MaxGang)}, Doc: "Number of logical data-parallel replicas. Changing it changes the result."},
	{Name: "partitions", Default: 6, Early: true, Type: Type{Kind: Integer, Range: Between(1, MaxGang)}, Doc: "Number of partitions (shards) into which the model's parameters are divided. Changing it can change the result."},
	{Name: "workers", Default: 2, Early: true, Type: Type{Kind: Elastic, Range: Between(1, MaxGang)}, Doc: "Number of worker processes; it cannot exceed 'replicas'. It affects throughput, not the result. A range such as 2..8 enables elastic training: the job starts with the minimum, grows into idle capacity, and shrinks when other work needs that capacity. Without 'workers' and 'servers', a built-in model on a single node trains in one process."},
	{Name: "servers", Default: 2, Early: true, Type: Type{Kind: Integer, Range: Between(1, MaxGang)}, Doc: "Number of parameter servers; it cannot exceed 'partitions'. It affects throughput, not the result."},
	{Name: "copies", Type: Type{Kind: Integer, Range: Between(1, 16)}, Doc: "Number of copies of each partition, each on a different parameter server. As long as one copy survives, no progress is lost when a server or node fails. It affects server memory and throughput, not the result. Default: 2 if the servers are on several nodes, otherwise 1."},
	{Name: "rebalance", Type: Type{Kind: Boolean}, Doc: "Whether replicas move off a worker that is steadily slow, and the worker moves to a node with idle capacity. It affects throughput, not the result. Default: true."},
	{Name: "checkpoint_every", Default: DefaultCheckpointEvery, Type: Type{Kind: Integer, Range: Between(1, 1<<31)}, Doc: "Training steps between checkpoints. A checkpoint is also written by time (see 'checkpoint_interval') and after the last step. A checkpoint is skipped if the previous one is still being written. If you omit this setting, checkpoints are also skipped so that they take at most 1% of the time, and only time counts if 'checkpoint_interval' is set or a checkpoint costs more than 1.5 seconds. A value that you set is followed, except that a job with two copies of each partition applies the 1% limit to the value 100."},
	{Name: "checkpoint_interval", Type: Type{Kind: Duration, Range: Between(1000, 30*24*3_600_000)}, Doc: "Time between checkpoints, such as 5m. It bounds the work that a rollback loses, and does not affect the result. Default: at most a minute, or 40 times the cost of a checkpoint if that is longer, up to 10 minutes."},
	// The default keeps one checkpoint to roll back to. It keeps two more in case that checkpoint is damaged, because
	// storage failures are correlated.
	{Name: "checkpoint_keep", Default: 3, Type: Type{Kind: Integer, Range: Between(1, 1000)}, Doc: "Number of recent checkpoints to keep. Older ones are deleted."},
	{Name: "checkpoint_history", Type: Type{Kind: Boolean}, Doc: "Also keep older checkpoints, at intervals that double with their age, so that a fork or 'weir run records' replays fewer steps. That is about one more checkpoint for each doubling of their number. Default: false."},
	{Name: "clip_norm", Type: Type{Kind: Number, Range: greaterThan(0)}, Doc: "Gradient clipping: maximum global norm of the mean gradient. A larger gradient is scaled down to this norm. Default: no clipping."},
	{Name: "transfer_precision", Type: OneOf("fp32", "bf16", "int8"), Doc: "Precision of the gradients and parameter updates that cross the network, in both directions. 'bf16' halves the bytes, and 'int8' reduces them to a quarter. The optimizer keeps 32 bits, and embedding rows are sent in full. It changes the result, which remains deterministic and independent of the number of processes. Default: fp32."},
	{Name: "non_finite", Default: "fail", Type: OneOf("fail", "skip"), Doc: "Action when a gradient or its square contains NaN or infinity: 'fail' stops the training job with an error, and 'skip' skips that training step and counts it as skipped."},
}

func gangSetting(name string) Setting {
	return gangSettings[slices.IndexFunc(gangSettings, func(s Setting) bool { return s.Name == name })]
}

// gangRule limits the workers to maxWorkers, the number of replicas or replica shards, and the servers to the number of
// partitions. It lowers a default that is too large, and rejects an explicit value. limitName names the limit in
// messages. It also sets TrainConfig.CheckpointEveryWritten.
func gangRule(config map[string]any, with *syntax.Node, maxWorkers uint64, limitName string) (setting, problem string) {
	// A reference to another step is not a number yet.
	every, err := strconv.Atoi(fmt.Sprint(config["checkpoint_every"]))
	if with.Get("checkpoint_every") != nil && (err != nil || every == DefaultCheckpointEvery) {
		config["checkpoint_every_written"] = true
	}
	for _, gang := range []struct {
		role, limitName string
		parts           uint64
	}{{"workers", limitName, maxWorkers}, {"servers", "partitions", syntax.ToUint64(config["partitions"])}} {
		_, processes := processRange(config[gang.role])
		if processes <= gang.parts {
			continue
		}
		if with.Get(gang.role) != nil {
			return gang.role, fmt.Sprintf("%d %s for %d %s: some would be idle; reduce %[2]s to at most %[3]d",
				processes, gang.role, gang.parts, gang.limitName)
		}
		config[gang.role] = gang.parts
	}
	if copies, isSet := config["copies"]; isSet && syntax.ToUint64(copies) > syntax.ToUint64(config["servers"]) {
		return "copies", fmt.Sprintf("%d copies on %d servers: each copy needs a different server; reduce 'copies' or increase 'servers'",
			syntax.ToUint64(copies), syntax.ToUint64(config["servers"]))
	}
	return "", ""
}

// processRange returns the minimum and maximum number of processes in a checked setting.
func processRange(value any) (lo, hi uint64) {
	text, isRange := value.(string)
	if !isRange {
		return syntax.ToUint64(value), syntax.ToUint64(value)
	}
	r, _ := ParseReplicas(text) // The value was checked.
	return uint64(r.Least), uint64(r.Most)
}

// ExtractMaximum replaces the range in a setting of config by its minimum, which every release can read, and returns its
// maximum. It returns 0 if there is no range.
func ExtractMaximum(config map[string]any, setting string) uint32 {
	if _, isRange := config[setting].(string); !isRange {
		return 0
	}
	lo, hi := processRange(config[setting])
	config[setting] = lo
	return uint32(hi)
}

// MaxGang bounds the replicas and partitions, and therefore the processes of a gang.
const MaxGang = 65536
