package program

import (
	"fmt"

	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
)

// Batch is the input of one gradient computation.
type Batch struct {
	model.Arrays
	// Labels holds each record's class. For regression, Targets is set instead.
	Labels  []int32
	Targets []float32
	// Weights is as in model.Batch. Only PyTorch modules support it.
	Weights []float32
	// Groups is as in model.Batch. Only PyTorch modules receive it.
	Groups []uint64
	// Draws is the key of the random stream, distinct for each training step and replica.
	Draws random.Key
	// Step counts the preceding training steps, including those of base models.
	Step *uint64
	// MicroBatch, if not 0, is the most records that a PyTorch module computes at once (PG20).
	MicroBatch int
	// Count, if not nil, receives the number of terms in the sum of the loss before any call of OnFinal: Rows, or the
	// tokens of a module that returns its own loss (PG21).
	Count *int
	// EmbeddedGradients receives the gradients of the values in Arrays.Embedded.
	EmbeddedGradients [][]float32
	// OnFinal, if not nil, may be called once for each trained tensor, when its gradient is final and in place. loss is
	// that of the batch. Only PyTorch modules call it (PG13).
	OnFinal func(tensor int, loss float64)
}

type request struct {
	Verb       string          `json:"verb"`
	Parameters plugin.Region   `json:"parameters"`
	Result     plugin.Region   `json:"result"` // where to write the gradient or outputs
	Inputs     []plugin.Tensor `json:"inputs"`
	Raw        *plugin.Region  `json:"raw,omitempty"` // see rawRegion
	Target     *plugin.Tensor  `json:"target,omitempty"`
	Weights    *plugin.Tensor  `json:"weights,omitempty"`
	Groups     *plugin.Tensor  `json:"groups,omitempty"`
	// InputGradients locates the gradient of each input except the first. Entries for masks are nil.
	InputGradients []*plugin.Region `json:"input_gradients,omitempty"`
	MicroBatch     int              `json:"micro_batch,omitempty"`
	Stage          int              `json:"stage,omitempty"`
	Early          bool             `json:"early,omitempty"`          // requests interim responses, see gradientReply.Final
	AfterTraining  bool             `json:"after_training,omitempty"` // see writeOutputs
	Step           *uint64          `json:"step,omitempty"`
	Seed           uint64           `json:"seed"` // Step and Seed come last: see python/weir/training/protocol.py
}

type gradientReply struct {
	recordReply
	Loss   plugin.Number `json:"loss"`
	Reason string        `json:"reason"`
	Absent []int         `json:"absent"`
	// Tokens replaces the number of records if the module returns its own loss. Interim responses have it too.
	Tokens *uint32 `json:"tokens"`
	// Copying is the time in seconds that a module has spent on copies since its last report.
	Copying float64 `json:"copying"`
	// Final makes the response an interim one. It lists more tensors whose gradient has been written.
	Final []int `json:"final"`

	onFinal func(tensor int, loss float64) // nil unless the request allows interim responses
}

// Interim implements plugin.Progress.
func (a *gradientReply) Interim() bool {
	if len(a.Final) == 0 || a.onFinal == nil {
		return false
	}
	for _, tensor := range a.Final {
		a.onFinal(tensor, float64(a.Loss))
	}
	a.Final = nil
	return true
}

// Gradient returns the loss and overwrites gradient with its gradient with respect to parameters. Both are summed over
// the records, as in model.Model.Gradient. The trailing values correspond to running averages; see
// model.Model.NumAverages.
func (p *Program) Gradient(parameters []float32, b Batch, gradient []float32) (loss float64, err error) {
	loss, _, err = p.GradientWithAbsent(parameters, b, gradient)
	return loss, err
}

// GradientWithAbsent is like Gradient, but also returns the ascending indexes of the tensors that received no gradient.
func (p *Program) GradientWithAbsent(parameters []float32, b Batch, gradient []float32) (loss float64, absent []int, err error) {
	p.checkLength("parameters", len(parameters), p.size)
	p.checkLength("gradient", len(gradient), p.size)
	var a gradientReply
	defer p.setCount(b, &a)
	if b.Rows == 0 {
		raw.Clear(gradient)
		for _, g := range b.EmbeddedGradients {
			clear(g)
		}
		return 0, nil, nil
	}
	r, copyBack := p.newGradientRequest("gradient", parameters, b, gradient)
	r.Early = b.OnFinal != nil && p.cfg.Program.Class != "" && r.Result.Shared
	if r.Early {
		a.onFinal = func(tensor int, loss float64) {
			p.setCount(b, &a)
			b.OnFinal(tensor, loss)
		}
	}
	if err := p.call(r, &a); err != nil {
		return 0, nil, a.blame(err, b.Rows)
	}
	if err := (&optim.Control{Absent: a.Absent}).Validate(0); err != nil {
		return 0, nil, &Fault{p.cfg.Program.Title(), err.Error()}
	}
	copyBack()
	p.countCopies(a.Copying)
	if a.Reason != "" {
		p.reason = a.Reason
	}
	return float64(a.Loss), a.Absent, nil
}

// newGradientRequest places the inputs and results of a gradient.
func (p *Program) newGradientRequest(verb string, parameters []float32, b Batch, gradient []float32) (r *request, copyBack func()) {
	r, copyBack = p.newRequest(verb, parameters, gradient)
	p.addInputs(r, b.Arrays)
	target := plugin.Tensor{Datatype: "INT32", Shape: []int64{int64(b.Rows)}}
	if len(b.Targets) > 0 {
		target.Datatype, target.Region = "FP32", p.inputRegion(raw.Bytes(b.Targets))
	} else {
		target.Region = p.inputRegion(raw.Bytes(b.Labels))
	}
	r.Target, r.Step, r.MicroBatch = &target, b.Step, b.MicroBatch
	if b.Weights != nil {
		r.Weights = &plugin.Tensor{Datatype: "FP32", Shape: target.Shape, Region: p.inputRegion(raw.Bytes(b.Weights))}
	}
	if b.Groups != nil && p.cfg.Program.Class != "" {
		r.Groups = &plugin.Tensor{Datatype: "INT64", Shape: target.Shape, Region: p.inputRegion(raw.Bytes(b.Groups))}
	}
	if len(b.Targets) > b.Rows {
		target.Shape = []int64{int64(b.Rows), int64(len(b.Targets) / b.Rows)}
	}
	r.Seed = random.Uint64(b.Draws, 0) >> 11 // 53 bits are exact in any language's JSON parser.
	copies := []func(){copyBack}
	for i, g := range b.EmbeddedGradients {
		region, copyBack := p.outputRegion(g)
		copies = append(copies, copyBack)
		r.InputGradients = append(r.InputGradients, &region)
		if p.embeddings[i].Length > 0 {
			r.InputGradients = append(r.InputGradients, nil)
		}
	}
	r.Raw = p.rawRegion(b.Raw) // last, since its size varies
	return r, func() {
		for _, copyBack := range copies {
			copyBack()
		}
	}
}

func (p *Program) setCount(b Batch, a *gradientReply) {
	if b.Count == nil {
		return
	}
	*b.Count = b.Rows
	if a.Tokens != nil && p.cfg.Schema.Unlabeled {
		*b.Count = int(*a.Tokens)
	}
}

// Reason returns the program's explanation of the first non-finite loss, if any.
func (p *Program) Reason() string { return p.reason }

// Outputs writes the records' logits or regression values to out.
func (p *Program) Outputs(parameters []float32, b model.Arrays, out []float32) error {
	return p.writeOutputs(parameters, b, out, false)
}

// MappedOutputs is Outputs for the parameters of a pipeline that are mapped from a file. evict is as in model.Bundle.
func (p *Program) MappedOutputs(parameters []float32, evict func(), b model.Arrays, out []float32) error {
	defer func(earlier func()) { p.cfg.Evict = earlier }(p.cfg.Evict)
	p.cfg.Evict = evict
	return p.Outputs(parameters, b, out)
}

// writeOutputs is Outputs. afterTraining makes a module pass through training mode first, as it does between two versions.
func (p *Program) writeOutputs(parameters []float32, b model.Arrays, out []float32, afterTraining bool) error {
	p.checkLength("parameters", len(parameters), p.size)
	p.checkLength("out", len(out), b.Rows*p.outputs)
	if b.Rows == 0 {
		return nil
	}
	if p.stages != nil {
		return p.stageOutputs(parameters, b, out)
	}
	r, copyBack := p.newRequest("outputs", parameters, out)
	p.addInputs(r, b)
	r.Raw, r.AfterTraining = p.rawRegion(b.Raw), afterTraining
	var a recordReply
	if err := p.call(r, &a); err != nil {
		return a.blame(err, b.Rows)
	}
	copyBack()
	return nil
}

// With returns a model.Network backed by the program. It does not copy parameters, so later changes take effect.
func (p *Program) With(parameters []float32) model.Network {
	return network{program: p, parameters: parameters}
}

type network struct {
	program       *Program
	parameters    []float32
	afterTraining bool
}

func (n network) Outputs(in model.Arrays, out []float32) error {
	return n.program.writeOutputs(n.parameters, in, out, n.afterTraining)
}

// newRequest starts a request and places its parameters and result first, so that their offsets are the same in every
// request.
func (p *Program) newRequest(verb string, parameters, result []float32) (r *request, copyBack func()) {
	if p.openPasses == 0 {
		p.usedBytes = 0
	}
	r = &request{Verb: verb, Parameters: p.inputRegion(raw.Bytes(parameters))}
	r.Result, copyBack = p.outputRegion(result)
	return r, copyBack
}

func (p *Program) addInputs(r *request, b model.Arrays) {
	rows := int64(b.Rows)
	add := func(values []float32, shape ...int64) {
		r.Inputs = append(r.Inputs, plugin.Tensor{Datatype: "FP32", Shape: shape, Region: p.inputRegion(raw.Bytes(values))})
	}
	add(b.Features, rows, int64(len(b.Features)/b.Rows))
	for i, e := range b.Embedded {
		declared := p.embeddings[i]
		var shape []int64
		for _, n := range declared.Shape(b.Rows) {
			shape = append(shape, int64(n))
		}
		add(e.Values, shape...)
		if declared.Length > 0 {
			add(e.Mask, rows, int64(declared.Length))
		}
	}
}

// checkLength panics if a caller passes a slice that does not fit the model.
func (p *Program) checkLength(name string, got, want int) {
	if got != want {
		panic(fmt.Sprintf("program: %s has %d values, want %d", name, got, want))
	}
}
