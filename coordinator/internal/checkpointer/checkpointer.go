// Package checkpointer assembles checkpoints on the leader. It collects the parts that parameter servers report and the
// digest that workers report, checks that they agree, writes the manifest and commits it to the state.
//
// Task streams add reports to a Committer concurrently; Committer.Run alone commits.
package checkpointer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/core/metrics"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Committer collects the reports for each checkpoint and commits it once it is complete. Its state need not survive a
// term: tasks resend unacknowledged reports to a new leader.
type Committer struct {
	term    *leader.Term
	metrics *metrics.Metrics
	wake    chan struct{} // signals a new report

	mu      sync.Mutex // guards pending and its values
	pending map[checkpointID]*pendingCheckpoint
}

// New returns a committer without pending checkpoints.
func New(t *leader.Term, m *metrics.Metrics) *Committer {
	return &Committer{term: t, metrics: m, wake: make(chan struct{}, 1), pending: make(map[checkpointID]*pendingCheckpoint)}
}

// checkpointID identifies the state of all partitions at one training step.
type checkpointID struct {
	trainingID string
	lineage    uint32
	version    uint64
}

type pendingCheckpoint struct {
	parts  map[uint32]checkpoint.Part
	digest string
	best   bool // best validation score so far
	losses *weirv1.SegmentLosses
	// superseded holds earlier reports whose chunks differ from those in parts. They must encode the same state.
	superseded []checkpoint.Part
	// conflict describes a mismatch between two reports of the same state.
	conflict string
}

// AddPart records the part of a checkpoint that a parameter server has written.
func (c *Committer) AddPart(report *weirv1.CheckpointPart) error {
	var part checkpoint.Part
	if err := json.Unmarshal(report.GetPart(), &part); err != nil {
		return status.Errorf(codes.InvalidArgument, "part %d of %s: %v", report.GetPartition(), report.GetTraining(), err)
	}
	c.add(report, func(p *pendingCheckpoint) {
		if known, ok := p.parts[report.Partition]; ok && !known.Equal(part) {
			if len(part.Marks) > 0 { // In ssp and async mode, copies may capture different states for one version, so their parts cannot be mixed.
				*p = pendingCheckpoint{parts: make(map[uint32]checkpoint.Part)}
				return
			}
			p.superseded = append(p.superseded, known)
		}
		p.parts[report.Partition] = part
	})
	return nil
}

// AddDigest records the digest that a worker has computed for a checkpoint.
func (c *Committer) AddDigest(report *weirv1.CheckpointDigest) {
	c.add(report, func(p *pendingCheckpoint) {
		if p.digest != "" && p.digest != report.ModelDigest {
			p.conflict = fmt.Sprintf("two workers computed different digests, %s and %s", p.digest, report.ModelDigest)
		}
		p.digest, p.best = report.ModelDigest, report.Best
		if p.losses == nil || len(report.Losses.GetLosses()) > len(p.losses.Losses) { // A restarted worker reports fewer losses.
			p.losses = report.Losses
		}
	})
}

func (c *Committer) add(report Report, f func(p *pendingCheckpoint)) {
	id := checkpointID{report.GetTraining(), report.GetLineage(), report.GetVersion()}
	settled := false
	c.term.View(func(m *state.Machine) {
		settled = stateview.CheckpointSettled(m, id.trainingID, id.lineage, id.version)
	})
	if settled {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending[id] == nil {
		c.pending[id] = &pendingCheckpoint{parts: make(map[uint32]checkpoint.Part)}
	}
	f(c.pending[id])
	wait.Notify(c.wake)
}

// IsCommitting reports whether a checkpoint of a training job has all its reports, and so waits only for the leader.
func (c *Committer) IsCommitting(training string) bool {
	var partitions uint32
	c.term.View(func(m *state.Machine) { partitions, _ = stateview.CheckpointShape(m, training) })
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, p := range c.pending {
		if id.trainingID == training && len(p.parts) == int(partitions) && p.digest != "" {
			return true
		}
	}
	return false
}

// Run commits checkpoints until ctx is canceled.
func (c *Committer) Run(ctx context.Context) {
	for ctx.Err() == nil {
		retryAt := time.Time{}
		for _, id := range c.pendingIDs() {
			var partitions uint32
			var numerics string
			settled := false
			c.term.View(func(m *state.Machine) {
				partitions, numerics = stateview.CheckpointShape(m, id.trainingID)
				settled = stateview.CheckpointSettled(m, id.trainingID, id.lineage, id.version)
			})
			if settled {
				c.remove(id)
				continue
			}
			if err := c.commitIfComplete(ctx, id, int(partitions), numerics); err != nil && ctx.Err() == nil {
				c.term.Logger().Warn("checkpoint not committed yet", "training", id.trainingID, "version", id.version, "error", err)
				retryAt = time.Now().Add(consensus.RetryInterval)
			}
		}
		wait.Until(ctx, c.wake, retryAt)
	}
}

// commitIfComplete commits a checkpoint if all its reports have arrived.
func (c *Committer) commitIfComplete(ctx context.Context, id checkpointID, partitions int, numerics string) error {
	if err := c.compareSuperseded(ctx, id); err != nil {
		return err
	}
	manifest, conflict := c.manifest(id, partitions, numerics)
	if manifest == nil && conflict == "" {
		return nil
	}
	return c.commit(ctx, id, manifest, conflict)
}

// compareSuperseded records a conflict if two reports of a partition encode different states.
func (c *Committer) compareSuperseded(ctx context.Context, id checkpointID) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for p := c.pending[id]; len(p.superseded) > 0; p.superseded = p.superseded[1:] {
		previous := p.superseded[0]
		part := p.parts[previous.Partition]
		c.mu.Unlock()
		same, err := checkpoint.Same(ctx, c.term.Blobs(), id.trainingID, previous, part)
		c.mu.Lock()
		if err != nil && !errors.Is(err, checkpoint.ErrDamaged) { // Corruption does not imply a faulty machine, and is detected before use.
			return err
		}
		if err == nil && !same {
			p.conflict = fmt.Sprintf("two parameter servers hold different values for partition %d", previous.Partition)
		}
	}
	return nil
}

func (c *Committer) pendingIDs() []checkpointID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.pending))
}

func (c *Committer) remove(id checkpointID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.pending, id)
}

// manifest returns the manifest of a checkpoint, or nil if it is incomplete or has a conflict.
func (c *Committer) manifest(
	id checkpointID, partitions int, numerics string,
) (manifest *checkpoint.Manifest, conflict string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.pending[id]
	if p.conflict != "" {
		return nil, p.conflict
	}
	if partitions == 0 || len(p.parts) != partitions || len(p.superseded) > 0 || p.digest == "" {
		return nil, ""
	}
	return &checkpoint.Manifest{
		Training: id.trainingID, Lineage: id.lineage, Version: id.version,
		ModelDigest: p.digest, Numerics: numerics, Created: time.Now().UTC(),
		Parts: slices.Collect(maps.Values(p.parts)),
	}, ""
}

// commit writes the manifest and commits it to the state. On a conflict, it fails the training job instead.
func (c *Committer) commit(
	ctx context.Context, id checkpointID, manifest *checkpoint.Manifest, conflict string,
) error {
	var key string
	if conflict == "" {
		var err error
		c.term.View(func(m *state.Machine) { manifest.Stream, err = proto.Marshal(stateview.StreamOf(m, id.trainingID)) })
		if err != nil {
			return err
		}
		key, err = checkpoint.Commit(ctx, c.term.Blobs(), *manifest)
		if errors.Is(err, checkpoint.ErrConflict) {
			conflict = err.Error()
		} else if err != nil {
			return err
		}
		c.term.Config().Faults.At(fault.ManifestWritten, id.version)
	}
	c.mu.Lock()
	best, losses := c.pending[id].best, c.pending[id].losses
	c.mu.Unlock()
	var entry weirv1.Entry
	if conflict != "" {
		entry.Command = &weirv1.Entry_TrainingFailure{TrainingFailure: &weirv1.TrainingFailure{
			Training: id.trainingID, Message: fmt.Sprintf("step %d: %s; a machine is computing incorrect results", id.version, conflict),
		}}
	} else {
		rawBytes, storedBytes := manifest.Sizes()
		entry.Command = &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{
			Training: id.trainingID, Lineage: id.lineage, Version: id.version, Manifest: key,
			ModelDigest: manifest.ModelDigest, RawBytes: uint64(rawBytes), StoredBytes: uint64(storedBytes),
			Base: manifest.Base(), Best: best, Losses: losses,
		}}
	}
	if err := c.term.Commit(ctx, &entry); err != nil {
		return err
	}
	if committed := entry.GetCheckpoint(); committed != nil {
		c.term.Config().Faults.At(fault.ManifestCommitted, id.version)
		c.metrics.Checkpoints.Inc()
		c.metrics.CheckpointBytes.WithLabelValues("raw").Add(float64(committed.RawBytes))
		c.metrics.CheckpointBytes.WithLabelValues("stored").Add(float64(committed.StoredBytes))
	}
	c.remove(id)
	return nil
}

// ReportDamage retires a checkpoint that a parameter server could not restore, or a worker could not verify. If the
// coordinator finds the checkpoint intact, it keeps the checkpoint: the task must be using a different store or have had a transient read error, and
// exits with an error.
func ReportDamage(ctx context.Context, t *leader.Term, damage *weirv1.CheckpointDamage) error {
	if damage.ReplayLineage != nil { // The report names no checkpoint to verify.
		return t.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Damage{Damage: damage}})
	}
	if err := checkpoint.Confirm(ctx, t.Blobs(), damage.GetManifest(), damage.GetChunk()); !errors.Is(err, checkpoint.ErrDamaged) {
		t.Logger().Warn("a task reported a damaged checkpoint, but the coordinator cannot confirm it",
			"manifest", damage.GetManifest(), "reason", damage.GetReason(), "error", err)
		return nil
	}
	return t.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Damage{Damage: damage}})
}

// Report identifies the checkpoint that a part or digest belongs to.
type Report interface {
	GetTraining() string
	GetLineage() uint32
	GetVersion() uint64
}
