// Package shard holds one partition of a model's parameters across versions: a range of the dense parameters, and the
// embedding rows whose keys map to it. It starts no goroutine and takes no lock, so the caller must serialize calls,
// and its only I/O goes through a File. Start with Partition.
//
// Training step t reads version t and produces version t+1 in three phases. Add accepts contributions, which are
// gradient sums identified by their subtree of replicas, in any order and grouping, and adds siblings of the fixed tree.
// When all replicas are covered, Reduce adds the rest. Apply produces the next version from the resulting update,
// deterministically, so all copies that apply the same updates are identical at every version.
//
// training/DESIGN.md and the DESIGN.md of this package define the rules that comments cite, such as rules C2 and S2.
package shard

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/internal/invariant"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
)

var (
	// ErrNotYet is returned for a version that will be published later.
	ErrNotYet = errors.New("the parameters for this step are not available yet")
	// ErrGone is returned for a version that is no longer retained (P3). The caller is behind and must rejoin at a
	// published version.
	ErrGone = errors.New("version forgotten")
	// ErrMismatch is returned if two computations of the same gradient differ. One of the machines is faulty, and it is
	// unknown which, so the job must stop.
	ErrMismatch = errors.New("two computations of the same gradient differ")
	// ErrNotFinite is returned if a loss, a gradient or its squared norm is NaN or infinite.
	ErrNotFinite = errors.New("the gradient is not finite")
)

// MismatchError is an ErrMismatch with the two tasks and the checksums that they computed.
type MismatchError struct {
	Tasks   [2]string
	Digests [2]uint64
}

func (e *MismatchError) Error() string {
	return fmt.Sprintf("%v: task %s computed checksum %016x, but task %s computed %016x", ErrMismatch, e.Tasks[0], e.Digests[0], e.Tasks[1], e.Digests[1])
}

func (e *MismatchError) Unwrap() error { return ErrMismatch }

// Config is the immutable configuration of a partition.
type Config struct {
	Partition int
	// Partitions is the number of partitions, P.
	Partitions int
	// First and End are the range of the flat vector that this partition holds.
	First, End int
	// Averages is the number of running averages at the end of the range; see optim.UpdateAverages. They are updated
	// once per version but bypass the optimizer, clipping and the norm (P5).
	Averages int
	// Ends has the end of each trained tensor in the flat vector, for an optim.Control. It is nil for built-in models.
	Ends []int
	// Replicas is the number of logical workers, R.
	Replicas  int
	Optimizer optim.Optimizer
	// Reducer is nil unless the job trains trees.
	Reducer Reducer
	// Merger adds contributions for the Reducer before their step is complete. If it is nil, all of them are kept.
	Merger Merger
	// Tables are the embedding tables of the model, if it has any.
	Tables []Table
	Guard  Guard
	// ExactNorm sums the norm with Squares. It requires a model without running averages and tables.
	ExactNorm bool
	// Precision rounds the gradients and the published versions (C11, P10). It requires a synchronous job.
	Precision codec.Precision
	// Async selects ssp or async mode, in which Push replaces Add, Reduce and Apply.
	Async bool
	// Nondeterministic means that a recomputed gradient may differ. Duplicates are then dropped without comparison.
	Nondeterministic bool
	// SmallPreviews, a power of two, replaces the size of a block in Preview. It lets a simulation use a tiny model.
	SmallPreviews int
	// VerifyVersions maintains a hash chain over all versions.
	VerifyVersions bool
}

// Format returns how the partition's vectors are rounded.
func (c *Config) Format() codec.Format { return c.Precision.Of(c.End - c.First - c.Averages) }

// StateSlots returns the number of slots after the parameters.
func (c *Config) StateSlots() int {
	if c.Precision != codec.Bits32 {
		return c.Optimizer.Slots() + 1
	}
	return c.Optimizer.Slots()
}

// State is everything that is needed to resume a partition exactly at one version.
type State struct {
	Version uint64
	// Slots are slices of End-First values: first the parameters, then the optimizer's state, and last the
	// residuals if there is a Config.Precision.
	Slots [][]float32
	// Tables has the rows of each table in any order, followed by the keys awaiting admission for each table that uses
	// AdmitAfter.
	Tables []sparse.Rows
	// Chain is the hash chain over all versions so far; zero without VerifyVersions.
	Chain [32]byte
	// Records and Loss describe the training step that produced the version; 0 if it was skipped.
	Records int
	Loss    float64
	// CheckpointDue means that the version must be checkpointed. It is set only in snapshots for a joining copy.
	CheckpointDue bool
	// Skipped is the number of skipped training steps so far; see Guard.
	Skipped uint64
	// Missed counts the updates that left a tensor unchanged, see optim.Tensors.
	Missed map[int]uint64
	// Marks has the number of applied steps per replica; nil unless Config.Async is set.
	Marks []uint64
	// Partial covers the updates since the version was produced, if Config.Async is set. It affects only the metrics of
	// the next version.
	Partial Totals
}

// Totals holds the record count and the summed loss of some updates. The field names are part of the snapshot format.
type Totals struct {
	Records int
	Loss    float64
}

// Name identifies a contribution within a training step.
type Name struct {
	Subtree
	// Records and Loss are summed over the subtree's replicas; Loss along the same tree as the gradient.
	Records int
	Loss    float64
	// Digest is the gradient's checksum. Two contributions of one subtree must agree in it, and in the totals.
	Digest uint64
	// Unhashed means that there is no Digest, so only the totals can be compared.
	Unhashed bool
	// Source is the task that computed the contribution, for error messages and statistics.
	Source string
	// Relayed means that Source has only added the gradients of its node's workers (C9).
	Relayed bool
}

// Contribution is the sum of the gradients of a subtree of replicas for one partition.
type Contribution struct {
	Name
	// Step is the training step t: the gradient was computed from version t.
	Step uint64
	// Freeze requests a checkpoint of version t+1. It is honored only in the contribution that covers replica 0 (rule
	// H1).
	Freeze bool
	// Gradient has End-First values. Add takes ownership of it.
	Gradient []float32
	// IsChecked means that the sender has found Gradient to be finite; see Scan.
	IsChecked bool
	// Integers replaces Gradient if the partition has a Reducer. Add takes ownership of it.
	Integers []int64
	// Borrowed means that the caller keeps ownership of Gradient. The partition uses it until Add returns or, if that
	// completes the step, until Apply returns. If Release is set, the partition uses it until it calls Release.
	Borrowed bool
	Release  func()
	// Tables has one entry per table, from TableBuffer. Ownership is as for Gradient.
	Tables []RowGradients
	// Control may be nil. The positions of its writes are relative to the partition.
	Control *optim.Control

	isDirect bool // It came from AddAll, so none of its memory is the partition's.
}

// UsesMemory reports whether the partition needs buffers to hold c, because not all of it can stay with the sender.
func (c *Contribution) UsesMemory() bool { return !c.Borrowed || c.Release == nil || len(c.Tables) > 0 }

// reject releases the borrowed gradient of an invalid contribution. Its buffers have the wrong shape and are not
// recycled.
func (c *Contribution) reject() {
	if c.Borrowed && c.Release != nil {
		c.Release()
	}
}

// Update is a reduced training step. It is all that a follower needs to produce the next version.
type Update struct {
	// Version is the version that the update produces.
	Version uint64
	// Gradient is the sum over all records, valid until Apply. It is nil unless Sum was called. If it is nil, Apply sums
	// and updates block by block, while the values are in the CPU cache.
	Gradient []float32
	// Tables has the summed row gradients of each table, valid until Apply.
	Tables  []RowGradients
	Records int
	Loss    float64
	// Control is the merged control of all contributions.
	Control *optim.Control
	// Norm is the squared norm of the sum over all partitions. Only a Guard needs it; see Partition.Settle.
	Norm float64
	// Freeze requests a checkpoint of this version.
	Freeze bool
	// Measure makes Apply compute Partition.SquaredNorm, while the gradient is in the CPU cache.
	Measure bool
	// OnBlock, if not nil, is called by Apply with each block of the summed gradient before it is scaled.
	OnBlock func(first int, sum []float32)
	// InPlace is nil unless the next version replaces the latest one in the caller's memory.
	InPlace *InPlace
	// Contributions lists the disjoint subtrees that went into the update. It is valid until the next Reduce.
	Contributions []Name
}

// Values holds the parameters of one published version. They are immutable until they are released.
type Values struct {
	Version uint64
	Data    []float32
	// Records and Loss describe the training step that produced the version; 0 for the initial model or a skipped step.
	Records int
	Loss    float64
	// Frozen means that the version is being checkpointed.
	Frozen bool
	// Change is the encoded delta from the previous version to Data; see codec.Format.Advance. It is empty if no delta is
	// available.
	Change []byte

	numReaders int
	checksum   uint64 // 0 until it is needed
}

// Checksum returns the checksum of Data.
func (v *Values) Checksum() uint64 {
	if v.checksum == 0 {
		v.checksum = Checksum(v.Data)
	}
	return v.checksum
}

// Checksum identifies the values of a version, for a worker that does not receive them from the primary.
func Checksum(values []float32) uint64 { return xxhash.Sum64(raw.Bytes(values)) }

// Partition is the state of one partition and the training step in progress.
type Partition struct {
	cfg       Config
	state     [][][]float32 // optimizer state at the latest version, by slot and block
	tensors   optim.Tensors
	tables    []*rows
	admitting []*rows // tables that use AdmitAfter
	chain     [32]byte
	current   *Values
	previous  *Values // nil once it is retired (P3)
	// isLent means that current has the memory of InPlace.Values. readable is then a copy of it, or nil.
	isLent   bool
	readable *Values

	contributions []Contribution             // accepted for the step in progress, or sums of them; disjoint and ascending
	names         []Name                     // the accepted contributions as they arrived
	numLeaves     int                        // number of replicas that they cover
	reduced       bool                       // the step in progress only awaits Apply
	recent        [comparedSteps]reducedStep // the steps that this copy has reduced, by step modulo comparedSteps, to compare duplicates with
	free          [][]float32                // buffers for gradients
	old           []*Values                  // retired versions, possibly still being read
	skipped       uint64                     // number of skipped training steps
	squaredNorm   float64                    // see SquaredNorm

	history   history     // the history of the blocks of state
	preimages [][]float32 // saved blocks of state, by slot

	// State for ssp and async, see Push.
	marks   []uint64
	updates uint64 // sum of marks
	partial Totals // since the latest version

	freeTables     [][]RowGradients // buffers for row gradients
	merged         [][]RowGradients // intermediate sums of the current update
	residentUpdate [1]RowGradients  // buffer of SumResident

	freeIntegers [][]int64 // buffers for Contribution.Integers
	integers     [][]int64 // argument of the Reducer

	adder     Adder
	updaters  []blockUpdater
	squares   []float64   // by block, the terms of squaredNorm
	sum       []float32   // buffer of Update.Gradient, until it is applied
	slices    [][]float32 // buffer for changeState
	stateCopy [][]float32 // buffer for copyState
}

// Initial returns version 0: the given parameters and zeroed optimizer state.
func Initial(cfg Config, parameters []float32) State {
	s := State{Slots: [][]float32{parameters}}
	for range cfg.StateSlots() {
		s.Slots = append(s.Slots, make([]float32, len(parameters)))
	}
	s.Tables = make([]sparse.Rows, len(cfg.Tables))
	for _, table := range cfg.Tables {
		if table.Spec.AdmitAfter > 1 {
			s.Tables = append(s.Tables, sparse.Rows{})
		}
	}
	if cfg.VerifyVersions {
		s.Chain = extendChain(s.Chain, s.Version, s.Slots)
	}
	return s
}

// New returns a partition that takes ownership of s. It fails if s does not match cfg, for example because it comes
// from another model's checkpoint.
func New(cfg Config, s State) (*Partition, error) {
	if want := 1 + cfg.StateSlots(); len(s.Slots) != want {
		return nil, fmt.Errorf("partition %d: the restored state has %d slots, but the optimizer needs %d", cfg.Partition, len(s.Slots), want)
	}
	for i, slot := range s.Slots {
		if len(slot) != cfg.End-cfg.First {
			return nil, fmt.Errorf("partition %d: slot %d has %d values, expected %d", cfg.Partition, i, len(slot), cfg.End-cfg.First)
		}
	}
	p := &Partition{
		cfg: cfg, chain: s.Chain, skipped: s.Skipped, partial: s.Partial, tensors: optim.Tensors{Ends: cfg.Ends, Missed: s.Missed},
		current: &Values{Version: s.Version, Data: s.Slots[0], Records: s.Records, Loss: s.Loss, Frozen: s.CheckpointDue},
	}
	p.adder.Format = cfg.Format()
	for _, slot := range s.Slots[1:] {
		p.state = append(p.state, cutBlocks(slot))
	}
	if err := p.setMarks(&s); err != nil {
		return nil, err
	}
	if err := p.setTables(s.Tables); err != nil {
		return nil, err
	}
	return p, nil
}

// Version returns the latest version.
func (p *Partition) Version() uint64 { return p.current.Version }

// Oldest returns the oldest version that can still be read.
func (p *Partition) Oldest() uint64 {
	if p.previous != nil {
		return p.previous.Version
	}
	return p.current.Version
}

// CheckpointDue reports whether the latest version must be checkpointed.
func (p *Partition) CheckpointDue() bool { return p.current.Frozen }

// Skipped returns the number of skipped training steps; see Guard.
func (p *Partition) Skipped() uint64 { return p.skipped }

// Totals returns the record count and the summed loss of the step that produced the latest version.
func (p *Partition) Totals() (records int, loss float64) { return p.current.Records, p.current.Loss }

// Len returns the number of parameters.
func (p *Partition) Len() int { return p.cfg.End - p.cfg.First }

// Read returns the parameters of a version, which the caller must Release. The error is ErrNotYet or ErrGone.
func (p *Partition) Read(version uint64) (*Values, error) {
	switch {
	case version == p.current.Version:
		latest := p.latest()
		latest.numReaders++
		return latest, nil
	case version > p.current.Version:
		return nil, ErrNotYet
	case p.previous != nil && version == p.previous.Version:
		p.previous.numReaders++
		return p.previous, nil
	}
	return nil, ErrGone
}

// Release ends a read of v, so that its memory can be reused.
func (p *Partition) Release(v *Values) { v.numReaders-- }

// Buffer returns a gradient buffer. Pass it back through Add or Recycle.
func (p *Partition) Buffer() []float32 {
	if n := len(p.free); n > 0 {
		b := p.free[n-1]
		p.free = p.free[:n-1]
		return b
	}
	return make([]float32, p.Len())
}

// Recycle returns an unused gradient buffer to the pool.
func (p *Partition) Recycle(gradient []float32) { p.free = append(p.free, gradient) }

// Apply produces the next version from the mean gradient. It scales u.Gradient in place, by 1/Records or less, so the
// update must be sent to followers first. After an error, such as ErrFull, the partition cannot be updated again.
func (p *Partition) Apply(u Update) error {
	invariant.Equal(u.Version, p.current.Version+1, "B1")
	scale, skip := p.cfg.Guard.At(u.Version).scale(&u)
	if skip {
		u.Records = 0
		u.Loss = 0
		p.skipped++
	}
	var next *Values
	if u.InPlace != nil {
		next = p.borrow(u.InPlace.Values)
	} else {
		p.Reclaim()
		next = p.allocValues()
	}
	if invariant.Costly { // No reader sees the version while it is written.
		invariant.Check(next.numReaders == 0 && (next != p.current || p.isLent) && !slices.Contains(p.old, next), "P2")
	}
	next.Version = u.Version
	next.Records = u.Records
	next.Loss = u.Loss
	next.Frozen = u.Freeze
	next.checksum = 0
	next.Change = next.Change[:0]
	p.squaredNorm = 0
	if p.cfg.Reducer != nil {
		scale = 1 // Rows are not averaged either.
		u.assign(next.Data)
	} else {
		p.advance(&u, next, scale)
	}
	if u.Measure {
		p.squaredNorm = addRowSquares(p.squaredNorm, u.Tables)
	}
	p.tensors.Count(u.Control, p.cfg.First, p.cfg.End, 1, scale == 0)
	if skip {
		for i, table := range p.tables {
			u.Tables[i].Resize(0, table.GradientDimension())
		}
	}
	if err := p.applyTables(u.Version, u.Version, u.Tables, scale); err != nil {
		return err
	}
	p.expireRows(u.Version)
	if p.reduced {
		p.resetStep()
	}
	if !p.isLent {
		p.previous, p.current = p.current, next
	}
	if p.cfg.VerifyVersions {
		p.chain = extendChain(p.chain, u.Version, p.slots(), p.tables...)
	}
	return nil
}

// allocValues returns a buffer for the next version, reusing a retired one that has no readers.
func (p *Partition) allocValues() *Values {
	if p.previous != nil { // A follower receives no contributions, so it retires the previous version here.
		p.old = append(p.old, p.previous)
		p.previous = nil
	}
	const limit = 2 // idle buffers: one for the next version, and one to stand in while a snapshot holds another
	var reused *Values
	idle := 0
	p.old = slices.DeleteFunc(p.old, func(v *Values) bool {
		if v.numReaders > 0 {
			return false
		}
		if reused == nil {
			reused = v
			return true
		}
		idle++
		return idle >= limit
	})
	if reused == nil {
		reused = &Values{Data: make([]float32, p.Len())}
	}
	return reused
}

// slots returns all values in the order of State.Slots.
func (p *Partition) slots() [][]float32 {
	return append([][]float32{p.current.Data}, slices.Concat(p.state...)...)
}

// extendChain extends a partition's hash chain by one version. It takes SHA-256 over the previous digest, the version,
// every slot in order, and the rows that the update changed, all little-endian. Equal digests imply that two partitions
// were identical at every version.
func extendChain(chain [32]byte, version uint64, slots [][]float32, tables ...*rows) [32]byte {
	h := sha256.New()
	h.Write(chain[:])
	buffer := binary.LittleEndian.AppendUint64(make([]byte, 0, 4096), version)
	for _, slot := range slots {
		for _, value := range slot {
			if len(buffer)+4 > cap(buffer) {
				h.Write(buffer)
				buffer = buffer[:0]
			}
			buffer = binary.LittleEndian.AppendUint32(buffer, math.Float32bits(value))
		}
	}
	h.Write(buffer)
	for _, table := range tables {
		table.hashLastUpdate(h)
	}
	return [32]byte(h.Sum(nil))
}
