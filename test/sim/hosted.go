package sim

import (
	"slices"

	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/training/worker"
)

// A hosting worker and its server are one process, so every fault hits both (HP1). Most of its steps are direct (HP3).

// newHostingWorker starts a process with both roles.
func (w *world) newHostingWorker(task, node string) *process {
	sw, srv := w.newWorker(task, node), w.newServer(task, node)
	srv.process = sw.process
	sw.onDisconnect = func(l *link) {
		srv.disconnected(l)
		sw.disconnected(l)
	}
	return sw.process
}

// mayStepDirectly reports whether the process has all replicas, and the only copy of every partition. It sometimes denies
// that, as a worker does with a suspect gradient.
func (c *client) mayStepDirectly(replicas []uint32) bool {
	s := c.servers[c.id]
	if s == nil || s.gang == nil || s.gang.GetLineage() != c.gang.GetLineage() || len(replicas) < c.model.replicas || c.dead || c.frozen > 0 {
		return false
	}
	isShared := func(part *server.Partition) bool { return part == nil || !part.IsExclusive(c.version) }
	return len(c.gang.GetServers()) == 1 && !slices.ContainsFunc(s.partitions, isShared) && c.random.IntN(8) > 0
}

// stepDirectly does what paramserver.Client.StepDirectly does, and continues with the next step.
func (c *client) stepDirectly(freeze bool) {
	s, m := c.servers[c.id], c.memory
	outs, terms := make([]*server.Out, len(s.partitions)), make([]shard.NormTerm, len(s.partitions))
	for p, part := range s.partitions {
		first, end := c.model.span(p)
		outs[p] = s.out(p)
		if err := part.StepInPlace(c.directContributions(p, freeze), &shard.InPlace{Values: m.values[first:end]}, outs[p]); err != nil {
			s.violate("%s, partition %d: %v", s.id, p, err)
		}
		_, terms[p] = part.Norm()
	}
	c.version++
	c.lenders = slices.Clone(s.partitions)
	c.directSteps++
	for p, part := range s.partitions {
		if c.model.clip > 0 {
			outs[p].Reset()
			if err := part.Settle(c.version, server.Total(terms), outs[p]); err != nil {
				s.violate("%s, partition %d: %v", s.id, p, err)
			}
		}
		c.readRowsDirectly(part, p)
	}
	c.tracef("%s takes a direct step to version %d", c.id, c.version)
	for p, out := range outs {
		if c.random.IntN(4) == 0 { // The check reads the version, which would otherwise stay uncopied.
			s.checkCopy(s, p)
		}
		s.dispatch(p, out)
	}
	c.epoch++
	c.checkRead(c, c.version)
	c.do(c.continueTraining)
}

// directContributions returns one contribution to a partition for each replica, in memory that is used once.
func (c *client) directContributions(p int, freeze bool) (all []shard.Contribution) {
	first, end := c.model.span(p)
	for r, g := range c.reference.at(c.version).leaves {
		leaf := c.contribute(shard.Subtree{Lo: r, Hi: r + 1}, g)
		next := shard.Contribution{
			Name: shard.Name{Subtree: leaf.Subtree, Records: g.records, Loss: g.loss, Source: c.id},
			Step: c.version, Freeze: freeze, Gradient: leaf.values[first:end],
		}
		if c.model.keys != nil {
			next.Tables = make([]shard.RowGradients, 1)
			leaf.fillRows(c.model, p, next.Tables, false)
		}
		all = append(all, next)
	}
	return all
}

func (c *client) readRowsDirectly(part *server.Partition, p int) {
	if c.model.keys == nil {
		return
	}
	m := c.memory
	m.keys[p] = c.keysOf(c.version, p)
	m.rows[p] = make([]float32, len(m.keys[p])*c.model.dimension)
	if err := part.State().ReadRows(c.version, 0, &shard.Names{Keys: m.keys[p]}, m.rows[p]); err != nil {
		c.violate("%s cannot read rows of partition %d: %v", c.id, p, err)
	}
}

// reclaim precedes a request whose response overwrites the parameters.
func (c *client) reclaim() {
	for _, part := range c.lenders {
		if state := part.State(); state != nil {
			state.Reclaim()
		}
	}
	c.lenders = nil
}

// pushAfterDirectSteps is push for a state machine that has not seen the latest steps.
func (c *client) pushAfterDirectSteps(freeze bool) {
	c.next(&worker.Event{
		Kind: worker.Queried, Contributions: c.contributions(), Freeze: freeze, Query: worker.Query{Type: training.FramePull, Version: c.version + 1},
	})
}
