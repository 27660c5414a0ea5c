package paramserver

import (
	"slices"
	"sync"
	"sync/atomic"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/worker"
)

// earlyStep is the state of a Step that began while its gradients were being computed (C8). Until the gradients are
// complete, a goroutine transfers the parts that are ready. All decisions of the state machine are deferred until then,
// because they could replace the memory in use (W3).
type earlyStep struct {
	computing atomic.Bool
	final     []atomic.Bool // by partition
	staging   []float32     // receives the next version while the parameters are in use
	running   sync.WaitGroup
	err       error // the error of the transfer goroutine
}

// isComputing reports whether PushEarly has begun a step that Step has not continued yet. c may be nil.
func (c *Client) isComputing() bool { return c != nil && c.early.computing.Load() }

// IsRemote reports whether some parameters came over the network, so that PushEarly can save time.
func (c *Client) IsRemote() bool {
	return slices.ContainsFunc(c.peers, func(p *peer) bool { return p.isRemote() || p.via != "" })
}

// PushEarly begins Step for one partition and returns immediately. The caller may continue to read the parameters and to
// compute the gradients of other partitions. It must then call Step with the same arguments, except that it may add a
// Control to the contributions. It must not call any other method in between. The model must have no tables or shards.
func (c *Client) PushEarly(partition int, t uint64, contributions []Contribution, freeze bool, parameters []float32) {
	e := &c.early
	if e.final == nil {
		e.final = make([]atomic.Bool, len(c.parts))
		e.staging = make([]float32, len(parameters))
	}
	if !e.computing.Load() {
		for p := range e.final {
			e.final[p].Store(false)
		}
		e.computing.Store(true)
		c.current = exchange{
			request: training.FramePull, version: t + 1, parameters: parameters, contributions: slices.Clone(contributions), freeze: freeze,
		}
		if e.err = c.start(worker.Queried); e.err == nil {
			e.running.Go(func() { e.err = c.transfer() })
		}
	}
	e.final[partition].Store(true)
	if p := c.parts[partition].peer; p != nil {
		wait.Notify(p.released)
	}
}

// finishEarlyStep is Step after PushEarly.
func (c *Client) finishEarlyStep(contributions []Contribution) (Summary, error) {
	defer c.cfg.Meter.EndWait(c.cfg.Meter.BeginWait(weirv1.ProcessWait_CAUSE_SERVERS))
	e := &c.early
	for i := range contributions {
		c.current.contributions[i].Control = contributions[i].Control
	}
	e.computing.Store(false)
	for _, p := range c.peers {
		p.noteReady(c.current.version)
		wait.Notify(p.released)
	}
	e.running.Wait()
	if e.err == nil {
		e.err = c.handleResults()
	}
	err := c.complete(e.err)
	for i := range c.parts {
		if s := &c.parts[i]; s.staged {
			raw.Copy(s.parametersOf(&c.current), e.staging[s.first:s.end])
			s.staged = false
		}
	}
	if err != nil {
		return Summary{}, err
	}
	return c.summary(), nil
}
