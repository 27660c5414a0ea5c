package program

import (
	"fmt"
	"time"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
)

// A pipeline trains a module that is too large for one worker. The module is a sequence of stages, and a shard is a range
// of consecutive stages. In each training step, a replica's batch is cut into micro-batches, so that its shards can work on
// different ones at the same time. What crosses between neighboring shards is called a boundary: the outputs of a
// micro-batch on the way forward, and their gradients on the way back. A parameter server relays the boundaries (G3).
//
// The program only computes; this file does the scheduling and all the waiting. A pass is the work of one shard in one
// training step: a "begin" request, a "forward" and a "backward" request per micro-batch in the order of model.Schedule,
// and an "end" request. Because the program never waits for a boundary, one process can interleave several shards without a
// deadlock. Each stage computes the same bits wherever its neighbors run, so the gradient does not depend on the number of
// shards (G10).

const (
	// receivedOffset and sentOffset are the positions of the boundaries in a program's memory. They reuse startOffset and
	// baseOffset, which a pipeline does not otherwise need.
	receivedOffset, sentOffset = startOffset, baseOffset
	// maxEvaluatedRows bounds the records whose boundaries a module holds during an evaluation.
	maxEvaluatedRows = 32
)

// Link carries boundaries between the shards of a pipeline. It is model.Exchange for messages whose length the receiver
// does not know.
type Link interface {
	Post(phase int, values []float32) error
	// TakeAll waits for a message and returns it, in buffer if that is large enough.
	TakeAll(shard, phase int, buffer []float32) ([]float32, error)
}

// Shard is the part of a pipeline that one call of ShardGradient computes.
type Shard struct {
	// Index is its position among Count shards. It has the stages [FirstStage, EndStage).
	Index, Count         int
	FirstStage, EndStage int
	MicroBatches         int
	// Link is nil if there is one shard.
	Link Link
	// Loans are those of the whole division. With several shards, they require ShareTies.
	Loans []model.Loan

	boundary []float32 // the last boundary that was received or sent
	isGuest  bool      // see Guest

	borrowed      [][]float32 // by loan: the values that another shard has sent
	sharedVersion *uint64     // their version, or nil
	parts         [][]float32 // by loan: this shard's part of the gradient, in the program's memory while the pass is open
}

// ShardResult describes a shard's gradient. All shards of a replica have the same loss.
type ShardResult struct {
	Loss float64
	// Reason explains a loss that is not finite, or is empty.
	Reason string
	// Absent is as in GradientWithAbsent.
	Absent []int
	// Elapsed has the time that each stage of the shard has computed.
	Elapsed []time.Duration

	unusedLoans []int // those for which the borrowing stage has no gradient
}

type beginRequest struct {
	*request
	Pass           int           `json:"pass"`
	FirstStage     int           `json:"first_stage"`
	EndStage       int           `json:"end_stage"`
	MicroBatchEnds []int         `json:"micro_batch_ends"`
	Guest          bool          `json:"guest,omitempty"`
	Loans          []loanRegions `json:"loans,omitempty"`
}

// stageRequest requests the outputs of one stage.
type stageRequest struct {
	*request
	Loans []loanRegions `json:"loans,omitempty"`
}

type passRequest struct {
	Verb       string         `json:"verb"`
	Pass       int            `json:"pass"`
	MicroBatch int            `json:"micro_batch"`
	Received   *plugin.Region `json:"received,omitempty"`
	SendAt     int64          `json:"send_at,omitempty"`
}

// ShardGradient is Gradient for one shard of a pipeline. The slices parameters and gradient hold that shard's values. All
// shards of the replica must call it with the same batch, which must not be empty.
//
// Unlike other methods, ShardGradient may be called concurrently. The program then interleaves the shards, and never
// waits for any of them (PG22).
func (p *Program) ShardGradient(s *Shard, parameters []float32, b Batch, gradient []float32) (ShardResult, error) {
	microBatches := min(s.MicroBatches, b.Rows)
	pass, copyBack, err := p.beginPass(s, microBatches, parameters, b, gradient)
	defer p.closePass()
	if err != nil {
		return ShardResult{}, err
	}
	for direction, k := range model.Schedule(s.Index, s.Count, microBatches) {
		r := passRequest{Verb: "forward", Pass: pass, MicroBatch: k}
		phase := k
		from := s.Index - 1
		to := s.Index + 1
		if direction == model.Backward {
			r.Verb, phase, from, to = "backward", microBatches+k, to, from
		}
		if from >= 0 && from < s.Count {
			if s.boundary, err = s.Link.TakeAll(from, phase, s.boundary); err != nil {
				return ShardResult{}, err
			}
			r.Received = &plugin.Region{Offset: receivedOffset, Bytes: 4 * int64(len(s.boundary))}
		}
		if to >= 0 && to < s.Count {
			r.SendAt = sentOffset
		}
		if err = p.advancePass(s, &r, b.Rows); err == nil && r.SendAt != 0 {
			err = s.Link.Post(phase, s.boundary)
		}
		if err != nil {
			return ShardResult{}, err
		}
	}
	result, err := p.endPass(pass, b, copyBack)
	if err == nil {
		err = s.addTiedGradients(gradient, &result)
	}
	return result, err
}

// beginPass gives the program the regions of a shard, which stay in place until all passes are closed.
func (p *Program) beginPass(s *Shard, microBatches int, parameters []float32, b Batch, gradient []float32) (pass int, copyBack func(), err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.openPasses == 0 {
		p.nextPass = 0
	}
	r := beginRequest{Pass: p.nextPass, FirstStage: s.FirstStage, EndStage: s.EndStage, Guest: s.isGuest}
	r.request, copyBack = p.newGradientRequest("begin", parameters, b, gradient)
	r.Loans = p.placeLoans(s, parameters)
	p.nextPass, p.openPasses = p.nextPass+1, p.openPasses+1
	for k := range microBatches {
		r.MicroBatchEnds = append(r.MicroBatchEnds, b.Rows*(k+1)/microBatches)
	}
	return r.Pass, copyBack, p.call(r, new(plugin.Reply))
}

func (p *Program) closePass() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.openPasses--
}

// advancePass runs one micro-batch in one direction, and replaces the received boundary with the one to send.
func (p *Program) advancePass(s *Shard, r *passRequest, rows int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.Received != nil {
		raw.Copy(p.memory.Bytes()[receivedOffset:][:r.Received.Bytes], raw.Bytes(s.boundary))
	}
	var reply struct {
		recordReply
		Bytes uint32 `json:"bytes"`
	}
	if err := p.call(r, &reply); err != nil {
		return reply.blame(err, rows)
	}
	s.boundary = raw.CloneInto(s.boundary, raw.Floats(p.memory.Bytes()[sentOffset:][:reply.Bytes]))
	return nil
}

func (p *Program) endPass(pass int, b Batch, copyBack func()) (ShardResult, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var reply struct {
		gradientReply
		Seconds     []float64 `json:"seconds"`
		UnusedLoans []int     `json:"unused_loans"`
	}
	if err := p.call(passRequest{Verb: "end", Pass: pass}, &reply); err != nil {
		return ShardResult{}, err
	}
	copyBack()
	p.countCopies(reply.Copying)
	p.setCount(b, &reply.gradientReply)
	result := ShardResult{Loss: float64(reply.Loss), Reason: reply.Reason, Absent: reply.Absent, unusedLoans: reply.UnusedLoans}
	for _, seconds := range reply.Seconds {
		result.Elapsed = append(result.Elapsed, time.Duration(seconds*float64(time.Second)))
	}
	return result, nil
}

// stageOutputs is Outputs for a pipeline, which gets the parameters of one stage at a time.
func (p *Program) stageOutputs(parameters []float32, b model.Arrays, out []float32) error {
	width, raws := len(b.Features)/b.Rows, len(b.Raw)/b.Rows
	step := b.Rows
	if p.cfg.Schema.Unlabeled { // Its records are computed one by one, so the size of a group does not affect the result.
		step = maxEvaluatedRows
	}
	for first := 0; first < b.Rows; first += step {
		end := min(first+step, b.Rows)
		group := model.Arrays{Rows: end - first, Features: b.Features[first*width : end*width], Raw: b.Raw[first*raws : end*raws]}
		for i, stage := range p.stages {
			r, copyBack := p.newRequest("outputs", parameters[stage.First:stage.End], out[first*p.outputs:end*p.outputs])
			loans := p.stageLoans(&Shard{Loans: p.loans}, i, parameters)
			if p.cfg.Evict != nil {
				p.cfg.Evict()
			}
			p.addInputs(r, group)
			r.Raw, r.Stage = p.rawRegion(group.Raw), i
			var reply recordReply
			if err := p.call(stageRequest{r, loans}, &reply); err != nil {
				if reply.Record != nil {
					*reply.Record += first
				}
				return reply.blame(err, b.Rows)
			}
			copyBack()
		}
	}
	return nil
}

// StageStart returns the initial parameters of a stage, which are valid until the next request. It must follow Describe.
func (p *Program) StageStart(stage int) ([]float32, error) {
	bytes := 4 * int64(p.stages[stage].End-p.stages[stage].First)
	if err := p.call(request{Verb: "initial", Stage: stage, Result: plugin.Region{Bytes: bytes}}, new(plugin.Reply)); err != nil {
		return nil, fmt.Errorf("initial parameters of stage %d: %w", stage, err)
	}
	return raw.Floats(p.memory.Bytes()[:bytes]), nil
}
