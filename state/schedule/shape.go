package schedule

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// A queue of 100,000 gangs typically has a few hundred shapes and a few classes. Results are cached per shape and
// class, and apply to all of their gangs (QU1).

// class groups the gangs that compete for the same nodes. Each class has its own head.
type class struct {
	// sample is any gang of the class.
	sample *Gang
	// nodes lists the eligible nodes in ascending order. It is copy-on-write.
	nodes []int32
	gangs int // number of waiting gangs

	// The fields below are reset in every pass.
	least []Resources  // minimum needs of its processes, with and without GPUs
	open  []int32      // nodes on which an element of least fits; computed lazily
	head  *Reservation // the reservation of the first gang that must wait
}

func classKey(g *Gang) string {
	key := make([]byte, 0, 64)
	key = strconv.AppendBool(key, g.isServing())
	key = strconv.AppendUint(key, uint64(g.Edition), 10)
	key = append(append(key, ' '), g.Numerics...)
	if len(g.Where) > 0 {
		key = append(append(key, ' '), DescribeWhere(g.Where)...)
	}
	for _, where := range g.roleSelectors() {
		key = append(append(key, '|'), DescribeWhere(where)...)
	}
	for kind := range g.Needs().Devices() {
		key = append(append(key, '\n'), kind...)
	}
	return string(key)
}

// roleSelectors returns the selector of each role of a gang, in the order of its tasks, or nil if no task has one.
func (g *Gang) roleSelectors() (selectors [][]*weirv1.Where) {
	if !slices.ContainsFunc(g.Tasks, func(task Task) bool { return len(task.Where) > 0 }) {
		return nil
	}
	for i, task := range g.Tasks {
		if i == 0 || task.Role != g.Tasks[i-1].Role {
			selectors = append(selectors, task.Where)
		}
	}
	return selectors
}

func newClass(g *Gang, f *cluster) *class {
	c := &class{sample: g}
	c.selectNodes(f)
	return c
}

// selectNodes computes the eligible nodes of the class: those that suit at least one of its roles.
func (c *class) selectNodes(f *cluster) {
	g, nodes, selectors := c.sample, []int32(nil), c.sample.roleSelectors()
	for n := range f.nodes {
		node := &f.nodes[n]
		if selectors != nil && !slices.ContainsFunc(selectors, func(where []*weirv1.Where) bool { return Matches(node.Record, where) }) {
			continue
		}
		if node.accepts(g) && Matches(node.Record, g.Where) && node.Edition.Has(g.Edition) &&
			(g.Numerics == "" || node.Numerics == "" || node.Numerics == g.Numerics) {
			nodes = append(nodes, int32(n))
		}
	}
	c.nodes = nodes
}

// lowerLeast lowers c.least so that it is a lower bound for process too.
func (c *class) lowerLeast(process Resources) {
	for i, least := range c.least {
		if (least.GPUs > 0) == (process.GPUs > 0) {
			c.least[i] = least.atMost(process)
			return
		}
	}
	c.least = append(c.least, process)
}

// shape holds the properties of a gang that determine whether it fits.
type shape struct {
	class      *class
	groups     []group // in largestFirst order
	perNode    int64
	wholeNodes bool
	gangs      int // number of waiting gangs

	// possible caches whether the shape fits once all runs have finished. It is valid while layout equals Queue.layout.
	possible bool
	// total is the amount that the shape holds when placed after all runs have finished. It exceeds the shape's needs if
	// the shape has exclusive nodes.
	total  amount
	layout uint64

	// The fields below cache results within one pass, during which free capacity only shrinks.
	refusedFrom       time.Duration // gangs with at least this borrow time do not fit; negative if none has failed
	displaceFailsFrom time.Duration // like refusedFrom, but after displacing spare workers
	failedScopes      []victimScope // claims for which preemption failed
	blocker           *Reservation  // see pass.blockingReservation
	blockerAt         int           // len(Plan.Started) when blocker was computed; negative if it was not
}

// group is a set of identical processes.
type group struct {
	role       weirv1.Role
	perProcess Resources
	count      int64
	// where and spread are as in Task.
	where  []*weirv1.Where
	spread string
}

// largestFirst returns tasks in placement order. Tasks that are spread over a label or have their own selector precede
// larger ones, which might otherwise fill the few nodes that they need. It does not modify its argument.
func largestFirst(tasks []Task) []Task {
	constraint := func(task *Task) int { return 2*min(len(task.Spread), 1) + min(len(task.Where), 1) }
	order := func(a, b Task) int {
		x, y := &a.Resources, &b.Resources
		return cmp.Or(cmp.Compare(constraint(&b), constraint(&a)), cmp.Compare(y.GPUs, x.GPUs), cmp.Compare(len(y.others), len(x.others)),
			cmp.Compare(y.MemoryBytes, x.MemoryBytes), cmp.Compare(y.CPUMillis, x.CPUMillis))
	}
	if !slices.IsSortedFunc(tasks, order) {
		tasks = slices.Clone(tasks)
		slices.SortStableFunc(tasks, order)
	}
	return tasks
}

func newShape(g *Gang, c *class) *shape {
	s := &shape{class: c, perNode: int64(g.PerNode), wholeNodes: g.WholeNodes}
	for _, task := range largestFirst(g.Tasks) {
		if last := len(s.groups) - 1; last < 0 || s.groups[last].role != task.Role || s.groups[last].perProcess != task.Resources {
			s.groups = append(s.groups, group{role: task.Role, perProcess: task.Resources, where: task.Where, spread: task.Spread})
		}
		s.groups[len(s.groups)-1].count++
	}
	return s
}

// key returns a string that identifies the shape, given the key of its class.
func (s *shape) key(class string) string {
	key := strconv.AppendBool(append(make([]byte, 0, 128), class...), s.wholeNodes)
	number := func(n int64) { key = strconv.AppendInt(append(key, ' '), n, 10) }
	number(s.perNode)
	for _, g := range s.groups {
		for _, n := range [...]int64{int64(g.role), g.count, g.perProcess.CPUMillis, g.perProcess.MemoryBytes, g.perProcess.GPUs} {
			number(n)
		}
		key = append(key, g.perProcess.others...)
		if len(g.where) > 0 || g.spread != "" {
			key = append(key, "|"+DescribeWhere(g.where)+"|"+g.spread...)
		}
	}
	return string(key)
}
