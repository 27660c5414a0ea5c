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

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/coordinator/internal/leader"
	"github.com/weir-ml/weir/coordinator/internal/metrics"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/fault"
)

// Committer collects what servers and workers report of a version, and commits it when it is whole. A new leader gets
// the reports again, because nobody has had a receipt for them.
type Committer struct {
	term    *leader.Term
	metrics *metrics.Metrics
	wake    chan struct{} // holds a token when something was added

	mu      sync.Mutex // guards pending and what it holds
	pending map[checkpointName]*pendingCheckpoint
}

// New returns a committer without pending checkpoints.
func New(t *leader.Term, m *metrics.Metrics) *Committer {
	return &Committer{term: t, metrics: m, wake: make(chan struct{}, 1), pending: make(map[checkpointName]*pendingCheckpoint)}
}

// checkpointName names the state of all partitions at one version.
type checkpointName struct {
	training string
	lineage  uint32
	version  uint64
}

type pendingCheckpoint struct {
	parts  map[uint32]checkpoint.Part
	digest string
	best   bool // by the validation data
	// superseded are earlier reports of partitions with other chunks than those in parts. They have to hold the same state.
	superseded []checkpoint.Part
	// contradiction is set when two reports of the same state differ.
	contradiction string
}

// AddPart records the part of a checkpoint that a parameter server has written.
func (c *Committer) AddPart(report *weirv1.CheckpointPart) error {
	var part checkpoint.Part
	if err := json.Unmarshal(report.GetPart(), &part); err != nil {
		return status.Errorf(codes.InvalidArgument, "part %d of %s: %v", report.GetPartition(), report.GetTraining(), err)
	}
	c.add(report, func(p *pendingCheckpoint) {
		if known, ok := p.parts[report.Partition]; ok && !known.Equal(part) {
			if len(part.Marks) > 0 { // In the modes ssp and async a version has other bits where another copy has frozen it. None of its parts go together.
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
			p.contradiction = fmt.Sprintf("two workers computed different digests, %s and %s", p.digest, report.ModelDigest)
		}
		p.digest, p.best = report.ModelDigest, report.Best
	})
}

func (c *Committer) add(report Report, f func(p *pendingCheckpoint)) {
	name := checkpointName{report.GetTraining(), report.GetLineage(), report.GetVersion()}
	settled := false
	c.term.View(func(m *state.Machine) { settled = m.CheckpointSettled(name.training, name.lineage, name.version) })
	if settled {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending[name] == nil {
		c.pending[name] = &pendingCheckpoint{parts: make(map[uint32]checkpoint.Part)}
	}
	f(c.pending[name])
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// Run commits checkpoints until ctx ends.
func (c *Committer) Run(ctx context.Context) {
	for ctx.Err() == nil {
		var changed <-chan struct{}
		again := time.Time{}
		for _, name := range c.names() {
			var partitions uint32
			var numerics string
			settled := false
			c.term.View(func(m *state.Machine) {
				partitions, numerics = m.Training(name.training)
				settled = m.CheckpointSettled(name.training, name.lineage, name.version)
			})
			if settled {
				c.forget(name)
				continue
			}
			if err := c.advance(ctx, name, int(partitions), numerics); err != nil && ctx.Err() == nil {
				c.term.Logger().Warn("checkpoint not committed yet", "training", name.training, "version", name.version, "error", err)
				again = time.Now().Add(wait.RetryInterval)
			}
		}
		changed = c.wake
		wait.Until(ctx, changed, again)
	}
}

// advance commits a checkpoint if it is whole.
func (c *Committer) advance(ctx context.Context, name checkpointName, partitions int, numerics string) error {
	if err := c.compareSuperseded(ctx, name); err != nil {
		return err
	}
	manifest, contradiction := c.manifest(name, partitions, numerics)
	if manifest == nil && contradiction == "" {
		return nil
	}
	return c.commit(ctx, name, manifest, contradiction)
}

// compareSuperseded notes a contradiction if two reports of a partition hold different states.
func (c *Committer) compareSuperseded(ctx context.Context, name checkpointName) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for p := c.pending[name]; len(p.superseded) > 0; p.superseded = p.superseded[1:] {
		rival := p.superseded[0]
		part := p.parts[rival.Partition]
		c.mu.Unlock()
		same, err := checkpoint.Same(ctx, c.term.Blobs(), name.training, rival, part)
		c.mu.Lock()
		if err != nil && !errors.Is(err, checkpoint.ErrDamaged) { // Damage says nothing about a machine, and is noticed before use.
			return err
		}
		if err == nil && !same {
			p.contradiction = fmt.Sprintf("two parameter servers hold different values for partition %d", rival.Partition)
		}
	}
	return nil
}

func (c *Committer) names() []checkpointName {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.pending))
}

func (c *Committer) forget(name checkpointName) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.pending, name)
}

// manifest returns the table of contents of a checkpoint that is whole, else nil.
func (c *Committer) manifest(
	name checkpointName, partitions int, numerics string,
) (manifest *checkpoint.Manifest, contradiction string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.pending[name]
	if p.contradiction != "" {
		return nil, p.contradiction
	}
	if partitions == 0 || len(p.parts) != partitions || len(p.superseded) > 0 || p.digest == "" {
		return nil, ""
	}
	return &checkpoint.Manifest{
		Training: name.training, Lineage: name.lineage, Version: name.version,
		ModelDigest: p.digest, Numerics: numerics, Created: time.Now().UTC(),
		Parts: slices.Collect(maps.Values(p.parts)),
	}, ""
}

// commit writes the manifest and makes it known; a contradiction stops the training instead.
func (c *Committer) commit(
	ctx context.Context, name checkpointName, manifest *checkpoint.Manifest, contradiction string,
) error {
	var key string
	if contradiction == "" {
		var err error
		key, err = checkpoint.Commit(ctx, c.term.Blobs(), *manifest)
		if errors.Is(err, checkpoint.ErrConflict) {
			contradiction = err.Error()
		} else if err != nil {
			return err
		}
		c.term.Config().Faults.At(fault.ManifestWritten, name.version)
	}
	knowsBest := c.term.Has(state.RuleBest)
	c.mu.Lock()
	best := knowsBest && c.pending[name].best
	c.mu.Unlock()
	var entry weirv1.Entry
	if contradiction != "" {
		entry.Command = &weirv1.Entry_TrainingFailure{TrainingFailure: &weirv1.TrainingFailure{
			Training: name.training, Message: fmt.Sprintf("step %d: %s; a machine is computing incorrect results", name.version, contradiction),
		}}
	} else {
		raw, stored := manifest.Sizes()
		entry.Command = &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{
			Training: name.training, Lineage: name.lineage, Version: name.version, Manifest: key,
			ModelDigest: manifest.ModelDigest, RawBytes: uint64(raw), StoredBytes: uint64(stored),
			Base: manifest.Base(), Best: best,
		}}
	}
	if _, err := c.term.Execute(ctx, &entry); err != nil {
		return err
	}
	if committed := entry.GetCheckpoint(); committed != nil {
		c.term.Config().Faults.At(fault.ManifestCommitted, name.version)
		c.metrics.Checkpoints.Inc()
		c.metrics.CheckpointBytes.WithLabelValues("raw").Add(float64(committed.RawBytes))
		c.metrics.CheckpointBytes.WithLabelValues("stored").Add(float64(committed.StoredBytes))
	}
	c.forget(name)
	return nil
}

// ReportDamage takes a checkpoint out of use that a server could not restore. What is whole in the store of this coordinator stays: then the
// server's store is another one, or its disk could not be read for a moment, and the server ends with a message.
func ReportDamage(ctx context.Context, t *leader.Term, damage *weirv1.CheckpointDamage) error {
	if !t.Has(state.RuleDamage) {
		return nil
	}
	if err := checkpoint.Confirm(ctx, t.Blobs(), damage.GetManifest(), damage.GetChunk()); !errors.Is(err, checkpoint.ErrDamaged) {
		t.Logger().Warn("a parameter server reported a damaged checkpoint, but the coordinator cannot confirm it", "manifest", damage.GetManifest(), "reason", damage.GetReason(), "error", err)
		return nil
	}
	_, err := t.Execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_Damage{Damage: damage}})
	return err
}

// Report is what the reports for a checkpoint have in common.
type Report interface {
	GetTraining() string
	GetLineage() uint32
	GetVersion() uint64
}
