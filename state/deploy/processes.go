package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait/backoff"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/taskid"
	"google.golang.org/protobuf/proto"
)

// MaxReplicas limits the processes of a deployment.
const MaxReplicas = proc.MaxGang

// DefaultReplicaResources is reserved for a serving replica whose step specifies no resources.
var DefaultReplicaResources = &weirv1.Resources{CpuMillis: 250, MemoryBytes: 256 << 20}

// UnstatedResources is what the compiler gives a deploy step whose spec specifies no resources.
var UnstatedResources = &weirv1.Resources{MemoryBytes: 256 << 20}

// LegacyCPUMillis is the CPU that the first release reserved for a replica by default, in millicores.
const LegacyCPUMillis = 250

// MinServingMemory is the minimum memory reserved for a serving process. The leader measures actual usage and resizes
// the reservation.
const MinServingMemory = 256 << 20

// runtimeMemory is the default memory reservation of a process that serves imported models, by runtime.
var runtimeMemory = map[string]uint64{"torch": 1 << 30}

// IsPool reports whether a record describes a pool of serving processes instead of a deployment.
func IsPool(d *weirv1.Deployment) bool { return d.Name == "" }

// HasOwnProcesses reports whether a pool or deployment has, or may get, dedicated processes.
func HasOwnProcesses(d *weirv1.Deployment) bool {
	return IsPool(d) || d.Pool == "" || d.Next.GetIsolated() || len(d.Tasks) > 0
}

// NeededOfPool returns how many processes of the shared pool a deployment needs, or 0 if it has dedicated ones.
func NeededOfPool(d *weirv1.Deployment) uint32 {
	if IsPool(d) || d.Pool == "" {
		return 0
	}
	return max(d.Replicas, RequiredLoads(d, d.Next), 1)
}

// PoolTitle returns what a pool without a deployment serves, for display.
func PoolTitle(pool *weirv1.Deployment) string {
	if pool.Pool == route.Overflow {
		return "undeployed versions"
	}
	return "deployments"
}

// OwnResources returns the resources to reserve for each dedicated process of a deployment after the exchange next.
func OwnResources(d *weirv1.Deployment, next *weirv1.Exchange) *weirv1.Resources {
	if next.Resources != nil {
		return proto.CloneOf(next.Resources)
	}
	if d.Pool == "" && d.Resources != nil {
		return d.Resources
	}
	memory := uint64(MinServingMemory)
	if next.Version.GetRuntime() != "" {
		memory = cmp.Or(runtimeMemory[next.Version.Runtime], 2*MinServingMemory)
	} else if d.UserCode { // It is usually a trained PyTorch module.
		memory = runtimeMemory["torch"]
	}
	return &weirv1.Resources{MemoryBytes: memory}
}

// OwnSelector returns the node selector for the dedicated processes of a deployment.
func OwnSelector(d *weirv1.Deployment, next *weirv1.Exchange) []*weirv1.Where {
	if len(next.GetWhere()) > 0 {
		return next.Where
	}
	return d.Where
}

const (
	// MaxLosses is how many replicas may be lost before a deploy fails.
	MaxLosses = 3
	// A replica that is lost before it serves is replaced with exponential backoff between these limits.
	minReplicaBackoff = time.Second
	maxReplicaBackoff = time.Minute
	// maxPoolBackoff is the maximum backoff for a process that had joined and can serve many models.
	maxPoolBackoff = 2 * time.Second
	// SteadyTime is how long a pool's process must live to count as a successful start. The state cannot use loaded
	// models as the criterion, because only the leader knows them.
	SteadyTime = 10 * time.Second
)

// SetReplicas sets the tasks of a deployment and keeps ReadyVersions aligned with them. Tasks beyond the desired number,
// and the tasks of a past generation, are dropped, which stops their processes.
func SetReplicas(deployment *weirv1.Deployment, tasks []*weirv1.Task) {
	ready := make(map[string]uint64)
	for i, task := range deployment.Tasks {
		ready[task.Id] = deployment.ReadyVersions[i]
	}
	deployment.Tasks = slices.DeleteFunc(slices.Clone(tasks), func(t *weirv1.Task) bool { return t.Index >= GenerationOf(deployment, t.Id).Size })
	proc.SortTasks(deployment.Tasks)
	deployment.ReadyVersions = make([]uint64, len(deployment.Tasks))
	for i, task := range deployment.Tasks {
		deployment.ReadyVersions[i] = ready[task.Id]
	}
}

// FirstReplica returns the id of the first process in a generation of a deployment or a pool.
func FirstReplica(deployment *weirv1.Deployment, g Generation) taskid.ID {
	id := taskid.ID{Run: taskid.DeploymentOwner, Step: deployment.Name, Attempt: g.Number, Role: weirv1.Role_ROLE_SERVE, Incarnation: 1}
	if IsPool(deployment) {
		id.Run, id.Step = taskid.PoolOwner, deployment.Pool
	}
	return id
}

// ReplacementTime returns when a lost replica may be replaced. There is no backoff if it had served, because that
// proves that the model loads.
func ReplacementTime(lost *weirv1.Task) time.Time {
	endedAt := lost.EndedAt.AsTime()
	if lost.FailedStarts == 0 {
		return endedAt
	}
	failed, maxBackoff := lost.FailedStarts, maxReplicaBackoff
	if lost.Frames { // Many models wait for the process, and at most one of them is at fault.
		failed, maxBackoff = failed-1, maxPoolBackoff
	}
	if failed == 0 {
		return endedAt
	}
	return endedAt.Add(backoff.Exponential{Initial: minReplicaBackoff, Max: maxBackoff}.Delay(int(failed)))
}

// IsReady reports whether enough processes have reported, through the log, that they serve the pending version.
func IsReady(d *weirv1.Deployment) bool {
	ready := uint32(0)
	for i, task := range d.Tasks {
		if task.State == weirv1.TaskState_TASK_STATE_RUNNING && d.ReadyVersions[i] == d.Next.Version.Version {
			ready++
		}
	}
	return ready >= RequiredLoads(d, d.Next)
}

// DigestMatches reports whether a replica that reports the desired version number also has the desired model, rather
// than a previous model with the same number. Deployments and replicas of format 1 have no digest, and always match.
func DigestMatches(deployment *weirv1.Deployment, status *weirv1.ServingStatus) bool {
	return deployment.Digest == "" || status.GetDigest() == "" || status.Digest == deployment.Digest
}

// ProcessesFor returns the number of processes that the given number of replicas needs. shards is 0 if the embedding
// table is not sharded.
func ProcessesFor(replicas, shards uint32) uint32 { return replicas * max(shards, 1) }

// IsSharded reports whether the current or the pending version has its table divided among processes.
func IsSharded(d *weirv1.Deployment) bool { return d.Shards > 0 || d.Next.GetShards() > 0 }

// DesiredShards returns the number of shards after any pending exchange.
func DesiredShards(d *weirv1.Deployment) uint32 {
	if d.Next != nil {
		return d.Next.Shards
	}
	return d.Shards
}

// SettleShards converts the requested number of shards, which is 0 for unchanged, to the stored form.
func SettleShards(d *weirv1.Deployment, next *weirv1.Exchange) error {
	next.Shards = cmp.Or(next.Shards, DesiredShards(d))
	if next.Shards == 1 || next.Version.Runtime != "" {
		next.Shards = 0
	}
	if replicas := max(next.Replicas, next.MostReplicas); next.Shards > route.MaxShards || ProcessesFor(replicas, next.Shards) > MaxReplicas {
		return fmt.Errorf("%w: deployment %s: %d replicas of %d shards are too many processes; the limit is %d",
			rules.ErrInvalid, d.Name, replicas, next.Shards, MaxReplicas)
	}
	return nil
}

// CopiesOf returns the tasks that hold the same shard as the given slot.
func CopiesOf(tasks []*weirv1.Task, slot, shards uint32) []*weirv1.Task {
	return slices.DeleteFunc(slices.Clone(tasks), func(t *weirv1.Task) bool { return t.Index%shards != slot%shards })
}
