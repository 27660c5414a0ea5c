package paramserver

import (
	"cmp"
	"context"
	"sync/atomic"

	"github.com/weir-ml/weir/internal/kernel/cores"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/internal/telemetry/timing/stopwatch"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// Hosted connects a server to the worker in whose process it runs. The server is an ordinary one, and all requests reach it
// over its socket, except for Client.StepDirectly (HP3).
type Hosted struct {
	meter  *stopwatch.Meter
	server atomic.Pointer[host] // nil until Run
}

// NewHosted returns the value for Config.Hosted and ClientConfig.Hosted.
func NewHosted() *Hosted { return &Hosted{meter: newMeter()} }

// Meter returns the server's meter.
func (h *Hosted) Meter() *stopwatch.Meter { return h.meter }

// DirectStep is a whole training step.
type DirectStep struct {
	// Version is the version that the step has read, and that Parameters hold. They are updated in place, and the caller must
	// not write to them.
	Version    uint64
	Parameters []float32
	// Contributions has one entry for each replica, in ascending order. No sum of them may overflow. Their Scans are not
	// needed, and their rows may be overwritten.
	Contributions []Contribution
	// Freeze requests a checkpoint of the next version.
	Freeze bool
	// Rows has, for each replica, the rows of each table that its next contribution will have. It is nil without tables.
	Rows [][]Rows
	// Resident is nil unless the next step reads that table in place of Rows (HP4). If this step has done so too,
	// ResidentGradients replaces the Tables of its contributions, which must be empty.
	Resident          *shard.Resident
	ResidentGradients []shard.ResidentGradient
	// Team updates the partitions.
	Team *cores.Team
}

// direct is a client's state for StepDirectly.
type direct struct {
	server *host
	step   *DirectStep
	parts  []directPart // by partition
	// isLent means that the partitions use the worker's parameters. next is then the version that those hold, at which the
	// parts have also read their rows.
	isLent bool
	next   uint64
}

// directPart is one partition's share of a DirectStep.
type directPart struct {
	*partition
	view          *partitionView
	contributions []shard.Contribution // by replica
	names         [][]shard.Names      // by replica and table
	place         shard.InPlace
	out           server.Out
	err           error
}

// MayStepDirectly reports whether this process has the only copy of every partition, as far as the client knows.
func (c *Client) MayStepDirectly() bool {
	if c.cfg.Hosted == nil {
		return false
	}
	g := c.newest.Load()
	return g == c.worker.Gang() && len(g.GetServers()) == 1 && g.GetServers()[0].GetTaskId() == c.cfg.TaskID
}

// StepDirectly is Step without frames, copies or other goroutines, for a worker that runs all replicas. If some partition
// is not exclusive, it does nothing and returns false, and the caller must use Step.
func (c *Client) StepDirectly(step *DirectStep) (_ Summary, ok bool, err error) {
	if !c.MayStepDirectly() {
		return Summary{}, false, nil
	}
	d := &c.direct
	d.server, d.step = c.cfg.Hosted.server.Load(), step
	g := d.server.gang.Load()
	if g == nil || g.GetLineage() != c.worker.Gang().GetLineage() || !d.lock(g, c.parts) {
		return Summary{}, false, nil
	}
	defer c.cfg.Meter.End(c.cfg.Meter.Begin(timing.Update))
	summary := d.apply()
	d.unlock(len(d.parts))
	if err := d.finish(g); err != nil {
		d.server.group.Go(func() error { return err }) // The server reports it, as after a push, and that ends the process.
		<-c.ctx.Done()
		return Summary{}, true, context.Cause(c.ctx)
	}
	return summary, true, nil
}

// lock locks all partitions if all are exclusive, and otherwise none.
func (d *direct) lock(g *gang, views []partitionView) bool {
	if d.parts == nil {
		d.parts = make([]directPart, len(views))
	}
	for i := range d.parts {
		part, p := &d.parts[i], g.partitions[uint32(i)]
		if p == nil || (d.isLent && p != part.partition) {
			d.unlock(i)
			return false
		}
		part.partition, part.view = p, &views[i]
		p.mu.Lock()
		if !p.core.IsExclusive(d.step.Version) {
			d.unlock(i + 1)
			return false
		}
	}
	return true
}

// unlock unlocks the first n partitions.
func (d *direct) unlock(n int) {
	for i := range n {
		d.parts[i].mu.Unlock()
	}
}

// apply produces the next version of all partitions, which must be locked.
func (d *direct) apply() Summary {
	team, needsNorm := d.step.Team, d.server.spec.Guard.Active()
	team.Each(len(d.parts), func(t *cores.Thread, i int) {
		part := &d.parts[i]
		part.place = shard.InPlace{
			Values: d.step.Parameters[part.view.first:part.view.end], Resident: d.step.ResidentGradients,
			Split: t.Split, Parts: (team.Size()-1)/len(d.parts) + 1,
		}
		d.cutContributions(part)
		part.err = part.core.StepInPlace(part.contributions, &part.place, &part.out)
		if !needsNorm {
			d.readRows(part)
		}
	})
	if needsNorm {
		d.settle()
	}
	d.isLent, d.next = true, d.step.Version+1
	state := d.parts[0].core.State()
	records, loss := state.Totals()
	return Summary{Records: records, Loss: loss, Frozen: state.CheckpointDue()}
}

// settle applies the updates that wait for the global norm (P4).
func (d *direct) settle() {
	terms := make([]shard.NormTerm, len(d.parts))
	for i := range d.parts {
		if d.parts[i].err != nil {
			return
		}
		_, terms[i] = d.parts[i].core.Norm()
		d.parts[i].out.Reset() // Nobody else has to collect the term.
	}
	total := server.Total(terms)
	d.step.Team.Each(len(d.parts), func(t *cores.Thread, i int) {
		part := &d.parts[i]
		part.place.Split = t.Split
		part.err = part.core.Settle(d.step.Version+1, total, &part.out)
		d.readRows(part)
	})
}

// cutContributions sets part.contributions, which refer to the worker's memory.
func (d *direct) cutContributions(part *directPart) {
	step, view, tables := d.step, part.view, d.server.spec.Tables
	view.pulled = false // The connection's last pull is outdated (W4).
	for len(part.contributions) < len(step.Contributions) {
		part.contributions = append(part.contributions, shard.Contribution{Tables: make([]shard.RowGradients, len(tables))})
		part.names = append(part.names, make([]shard.Names, len(tables)))
	}
	for replica := range step.Contributions {
		from, to := &step.Contributions[replica], &part.contributions[replica]
		to.Name = shard.Name{Subtree: from.Subtree, Records: from.Records, Loss: from.Loss, Source: d.server.cfg.TaskID}
		to.Step, to.Freeze, to.Gradient = step.Version, step.Freeze, from.Gradient[view.first:view.end]
		for i := range tables {
			var names *shard.Names
			if d.isLent && d.next == step.Version && step.Resident == nil {
				names = &part.names[replica][i]
			}
			first, end := sparse.Cut(from.Tables[i].Keys, view.partitions, int(view.partition))
			to.Tables[i].View(&from.Tables[i], first, end, tables[i].GradientDimension(), names)
		}
	}
}

// readRows reads a partition's rows for the next step, unless its update has failed.
func (d *direct) readRows(part *directPart) {
	if d.step.Resident != nil && part.err == nil {
		part.core.State().LoadResident(d.step.Resident)
	}
	for replica, tables := range d.step.Rows {
		for i := 0; i < len(tables) && part.err == nil; i++ {
			first, end := sparse.Cut(tables[i].Keys, part.view.partitions, int(part.view.partition))
			names, dimension := &part.names[replica][i], d.server.spec.Tables[i].Dimension
			names.Reset(tables[i].Keys[first:end])
			part.err = part.core.State().ReadRows(d.step.Version+1, i, names, tables[i].Values[first*dimension:end*dimension])
		}
	}
}

// finish handles the partitions' responses and events. No lock may be held.
func (d *direct) finish(g *gang) (err error) {
	var wakeups wakeList
	defer wakeups.wake()
	for i := range d.parts {
		part := &d.parts[i]
		err = cmp.Or(err, d.server.finishCall(part.partition, g, &part.out, &wakeups, part.err))
		part.out.Reset()
	}
	return err
}

// reclaim makes the partitions copy the worker's parameters, before those are overwritten or unmapped.
func (d *direct) reclaim() {
	if !d.isLent {
		return
	}
	for i := range d.parts {
		p := d.parts[i].partition
		p.mu.Lock()
		if state := p.core.State(); state != nil {
			state.Reclaim()
		}
		p.mu.Unlock()
	}
	d.isLent = false
}
