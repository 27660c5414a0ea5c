package paramserver

import (
	"cmp"
	"fmt"
	"log/slog"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/job/modelspec"
	"github.com/weir-ml/weir/job/trainspec"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// reservationError ends a server so that the leader starts it again with this many bytes of memory.
type reservationError uint64

func (e reservationError) Error() string {
	return fmt.Sprintf("the model needs about %d MiB of memory, so the server asks to be restarted with more", e>>20)
}

// reservation compares a server's memory with what its job needs (RS5). It does so when it learns of the dense parameters,
// before it loads stored rows, and when the first worker reports the rows of the data (S14).
type reservation struct {
	task   *weirv1.TaskSpec
	job    *trainspec.Spec
	logger *slog.Logger

	mu         sync.Mutex      // guards the fields below
	stored     shard.RowMemory // the rows with which the lineage began
	isRestored bool            // they come from a checkpoint of this job
	hasData    bool            // a worker has reported the rows of the data, and verdict is the result
	verdict    error
}

// rowNeeds describes the embedding rows of a job, and how they are divided.
type rowNeeds struct {
	all             shard.RowMemory
	servers, copies int
	// spareBytes is added to a request for more memory, so that it also covers rows that are not yet known.
	spareBytes uint64
}

// fewerRowBytes lists the ways to need less memory for rows.
const fewerRowBytes = "need less with more servers, table.admit_after, table.precision, the optimizer rowwise_adagrad, or table.disk"

// check returns a reservationError if the server has the default memory and needs more. It refuses a job that cannot fit
// a fixed amount.
func (r *reservation) check(rows rowNeeds) error {
	has, table := r.task.GetResources().GetMemoryBytes(), r.job.Config.Table
	if table.Memory > 0 && !table.Disk && rows.all.Least > uint64(table.Memory) {
		return permanentError{fmt.Errorf("the embedding rows need at least %s, but table.memory is %s; "+
			"raise table.memory, or need less with table.admit_after, table.precision, the optimizer rowwise_adagrad, or table.disk",
			humanize.Bytes(rows.all.Least), humanize.Bytes(uint64(table.Memory)))}
	}
	least, enough := memoryNeeds(r.job, r.task.GetMemoryGrows())
	all, servers, partitions := rows.all.Within(table), max(rows.servers, 1), max(r.job.Config.Partitions, 1)
	held := uint64((rows.copies*partitions + servers - 1) / servers) // by the fullest server
	least += all.Least / uint64(servers)
	enough += all.Enough / uint64(partitions) * held
	subject, setting := "a parameter server", enough>>20+1
	if replaced := uint64(r.task.GetHosting().GetServers()); replaced > 0 {
		subject, setting = fmt.Sprintf("the hosted parameter server, which replaces %d,", replaced), (enough/replaced)>>20+1
	}
	switch {
	case r.task.GetMemoryGrows() && has < enough:
		return reservationError(enough + rows.spareBytes/uint64(partitions)*held)
	case has > 0 && has < least && all.Least > 0:
		return permanentError{fmt.Errorf("%s has %d MiB of memory, but needs at least %d MiB for its share of %s of embedding rows; "+
			"set resources.servers.memory to %dMiB, or %s", subject, has>>20, least>>20+1, humanize.Bytes(all.Least), setting, fewerRowBytes)}
	case has > 0 && has < least:
		return permanentError{fmt.Errorf("%s has %d MiB of memory, but needs about %d MiB for its share of %d parameters; "+
			"set resources.servers.memory to %dMiB", subject, has>>20, enough>>20+1, r.job.Model.NumParameters(), setting)}
	case has > 0 && has < enough:
		r.logger.Warn(fmt.Sprintf("this server has %d MiB of memory; if it runs out, set resources.servers.memory to %dMiB", has>>20, setting))
	}
	return nil
}

// checkStored is check for the rows with which a lineage begins.
func (r *reservation) checkStored(rows rowNeeds, isRestored bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stored, r.isRestored = rows.all, isRestored
	if rows.all.Enough == 0 {
		return nil
	}
	rows.spareBytes = rows.all.Within(r.job.Config.Table).Enough / 8 // A small day of new data then causes no second load.
	return r.check(rows)
}

// checkData is check for the stored rows and those of the data. Only the first report counts, so that a server never
// exits for an estimate after it has applied a step.
func (r *reservation) checkData(rows rowNeeds) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hasData || rows.all.Enough == 0 {
		return r.verdict
	}
	data := rows.all
	rows.all = data.Union(r.stored)
	if r.isRestored { // The checkpoint already has some rows of the data.
		rows.all.Enough = max(data.Enough, r.stored.Enough)
	}
	r.hasData, r.verdict = true, r.check(rows)
	return r.verdict
}

// rowNeedsIn returns how a gang divides rows.
func (s *host) rowNeedsIn(g *gang, all shard.RowMemory) rowNeeds {
	return rowNeeds{all: all, servers: max(s.spec.Config.Servers, len(g.GetServers())), copies: max(int(g.GetCopiesWanted()), 1)}
}

// reserveForData checks the reservation against a worker's estimate of the rows that the data creates.
func (s *host) reserveForData(g *gang, data shard.RowMemory) error {
	const maxBytes = 1 << 56 // Sums of such sizes do not overflow.
	return s.reservation.checkData(s.rowNeedsIn(g, shard.RowMemory{Least: min(data.Least, maxBytes), Enough: min(data.Enough, maxBytes)}))
}

// reserveForState checks the reservation against the rows that the server is about to load.
func (s *host) reserveForState(g *gang, from stateSource) error {
	if s.spec.Trees != nil {
		return nil
	}
	var all, initial shard.RowMemory
	tables := s.spec.Tables
	for i := range tables {
		switch {
		case from.manifest != nil:
			all = all.Plus(tables[i].RowMemory(from.manifest.NumRows(i), from.manifest.NumRows(len(tables)+i)))
		case from.start != nil:
			rows, waiting, isExact := from.start.NumRows(i)
			if tables[i].Spec.AdmitAfter <= 1 {
				waiting = 0
			}
			inherited := tables[i].RowMemory(rows, waiting)
			if !isExact {
				inherited.Least = 0
			}
			all = all.Plus(inherited)
		}
	}
	if from.manifest == nil {
		vectors, err := modelspec.ReadVectors(s.ctx, s.cfg.Store, s.spec.Config.Model.Program)
		if err != nil {
			return vectorsError(err)
		}
		for _, v := range vectors {
			if i := v.Files.Index; i >= 0 && i < len(tables) { // Loading reports any other index.
				initial = initial.Plus(tables[i].RowMemory(uint64(v.Files.Rows()), 0))
			}
		}
	}
	return s.reservation.checkStored(s.rowNeedsIn(g, all.Union(initial)), from.manifest != nil)
}

// memoryNeeds returns two memory sizes in bytes, without embedding rows. With less than least, the fullest server cannot
// train even without backups. The size enough suffices regardless of which nodes the workers run on. isAutomatic is set if
// Weir chooses the memory.
func memoryNeeds(job *trainspec.Spec, isAutomatic bool) (least, enough uint64) {
	const (
		runtimeBytes  = 8 << 20
		overhead      = 64 << 20
		perConnection = 256 << 10
		// A value has two versions, the optimizer's state and two gradients in flight, and is copied for checkpoints.
		perValue = 8
	)
	c := &job.Config
	servers, partitions := max(c.Servers, 1), max(c.Partitions, 1)
	copies := min(cmp.Or(c.Copies, 2), servers)       // See training.DesiredCopies.
	if isAutomatic && c.Workers >= 3 && servers > 1 { // On a spare node, it may hold twice its share; see training.FavorSpareNodes.
		copies = max(copies, 2)
	}
	share := func(copies int) uint64 {
		return 4 * uint64(job.Model.NumParameters()) * uint64((copies*partitions+servers-1)/servers) / uint64(partitions)
	}
	senders := c.Workers
	if job.Codec != codec.None {
		senders = c.Replicas
	}
	gradients := max(min(senders, server.MaxGradients(c.Replicas))-2, 0)
	least = runtimeBytes + uint64(3+job.Optimizer.Slots())*share(1) // two versions and a gradient
	if job.Precision != codec.Bits32 {                              // The residuals, their copy for a checkpoint, and the changes of two versions.
		least, enough = least+share(1), 3*share(copies)
	}
	enough += tieBytes(job)
	return least, enough + overhead + perValue*share(copies) + uint64(gradients)*share(1) + perConnection*uint64(max(c.Workers-8, 0))
}

// tieBytes returns the most that a server holds of the tensors that are tied between shards. For each replica that it
// relays, it keeps their values and their gradients until the step ends (G13).
func tieBytes(job *trainspec.Spec) (bytes uint64) {
	for _, loan := range job.Division.Loans() {
		if loan.Owner != loan.Borrower {
			bytes += 2 * 4 * uint64(loan.Size)
		}
	}
	relays := max(job.Config.Servers-1, 1) // The others take over the replicas of a server that fails.
	replicas := (job.Config.Replicas + relays - 1) / relays
	return uint64(replicas) * bytes
}
