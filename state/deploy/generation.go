package deploy

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/taskid"
)

// Generation describes a set of identical processes of a pool or deployment.
//
// There is usually one generation, which loads a new version beside the current one. If the new version needs another
// image or other nodes, a second generation loads it, and replaces the first when the versions are swapped (DI4).
type Generation struct {
	// Number takes the place of the attempt in task ids.
	Number uint32
	// Size is the desired number of processes.
	Size      uint32
	Shards    uint32
	Resources *weirv1.Resources
	// Where includes the requirements that follow from the image and from user code.
	Where []*weirv1.Where
	Image string
}

// CurrentGeneration returns the processes that receive the requests of a pool or deployment.
func CurrentGeneration(d *weirv1.Deployment) Generation {
	g := Generation{Number: max(d.Generation, 1), Shards: d.Shards, Resources: d.Resources, Where: d.Where, Image: d.Image}
	if IsPool(d) || d.Pool == "" {
		g.Size = ProcessesFor(d.Replicas, d.Shards)
	}
	if next := d.Next; next != nil && next.Generation == 0 {
		g.Shards, g.Where = next.Shards, OwnSelector(d, next)
		if next.Isolated {
			g.Size, g.Resources = max(g.Size, RequiredLoads(d, next)), OwnResources(d, next)
		}
	}
	return withRequirements(d, g)
}

// NextGeneration returns the processes that load the pending version, which are usually the current ones.
func NextGeneration(d *weirv1.Deployment) Generation {
	next := d.Next
	if next.GetGeneration() == 0 {
		return CurrentGeneration(d)
	}
	return withRequirements(d, Generation{
		Number: next.Generation, Size: RequiredLoads(d, next), Shards: next.Shards,
		Resources: OwnResources(d, next), Where: OwnSelector(d, next), Image: next.Version.Image,
	})
}

func withRequirements(d *weirv1.Deployment, g Generation) Generation {
	if g.Image != "" {
		g.Where = append(slices.Clip(g.Where), schedule.RunsImages)
	}
	if d.UserCode {
		g.Where = append(slices.Clip(g.Where), schedule.RunsUserCode)
	}
	return g
}

// Generations returns the current generation, followed by the next one if that is separate.
func Generations(d *weirv1.Deployment) []Generation {
	if d.Next.GetGeneration() == 0 {
		return []Generation{CurrentGeneration(d)}
	}
	return []Generation{CurrentGeneration(d), NextGeneration(d)}
}

// GenerationOf returns the generation of a task. Its size is 0 if it has been replaced or abandoned.
func GenerationOf(d *weirv1.Deployment, taskID string) Generation {
	for _, g := range Generations(d) {
		if g.includes(taskID) {
			return g
		}
	}
	return Generation{}
}

func (g Generation) includes(taskID string) bool {
	id, err := taskid.Parse(taskID)
	return err == nil && id.Attempt == g.Number
}

// Tasks returns the tasks of d that belong to the generation, ordered by slot and incarnation.
func (g Generation) Tasks(d *weirv1.Deployment) []*weirv1.Task {
	return slices.DeleteFunc(slices.Clone(d.Tasks), func(task *weirv1.Task) bool { return !g.includes(task.Id) })
}

// Precedes reports whether a is an earlier process in the slot of b. Both must belong to one pool or deployment.
func Precedes(a, b *weirv1.Task) bool {
	if a.Index != b.Index || a.Incarnation >= b.Incarnation {
		return false
	}
	id, err := taskid.Parse(b.Id)
	return err == nil && Generation{Number: id.Attempt}.includes(a.Id)
}
