package program

import (
	"fmt"

	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
)

// Batch is what a program computes a gradient of.
type Batch struct {
	model.Arrays
	// Labels has a class for each record, or Targets a number.
	Labels  []int32
	Targets []float32
	// Draws names the random numbers: others for every training step and replica.
	Draws random.Key
	// Step is the number of training steps before this one, including those of earlier models. It is nil before
	// edition.TensorControl.
	Step *uint64
	// EmbeddedGradients take those of the values in Arrays.Embedded.
	EmbeddedGradients [][]float32
}

type request struct {
	Verb       string          `json:"verb"`
	Parameters plugin.Place    `json:"parameters"`
	Result     plugin.Place    `json:"result"` // where the gradient, or the outputs, shall be
	Inputs     []plugin.Tensor `json:"inputs"`
	Target     *plugin.Tensor  `json:"target,omitempty"`
	// InputGradients are places for the gradients of all inputs but the first; nil for a mask.
	InputGradients []*plugin.Place `json:"input_gradients,omitempty"`
	Step           *uint64         `json:"step,omitempty"`
	Seed           uint64          `json:"seed"` // Step and Seed come last: see python/weir/training/lines.py
}

// Gradient overwrites gradient with that of the loss with respect to parameters, and returns the loss: both are sums over the records, as
// those of model.Model.Gradient. The last values stand for running averages, see model.Model.NumAverages.
func (p *Program) Gradient(parameters []float32, b Batch, gradient []float32) (loss float64, err error) {
	loss, _, err = p.GradientWithAbsent(parameters, b, gradient)
	return loss, err
}

// GradientWithAbsent is Gradient that also returns the tensors which no gradient reached, in ascending order.
func (p *Program) GradientWithAbsent(parameters []float32, b Batch, gradient []float32) (loss float64, absent []int, err error) {
	p.checkLength("parameters", len(parameters), p.size)
	p.checkLength("gradient", len(gradient), p.size)
	if b.Rows == 0 {
		clear(gradient)
		for _, g := range b.EmbeddedGradients {
			clear(g)
		}
		return 0, nil, nil
	}
	r, copyBack := p.request("gradient", parameters, gradient)
	p.addInputs(r, b.Arrays)
	target := plugin.Tensor{Datatype: "INT32", Shape: []int64{int64(b.Rows)}}
	if len(b.Targets) > 0 {
		target.Datatype, target.Place = "FP32", p.lend(raw.Bytes(b.Targets))
	} else {
		target.Place = p.lend(raw.Bytes(b.Labels))
	}
	r.Target, r.Step = &target, b.Step
	r.Seed = random.Uint64(b.Draws, 0) >> 11 // Every language has such numbers.
	copies := []func(){copyBack}
	for i, g := range b.EmbeddedGradients {
		place, copyBack := p.borrow(g)
		copies, r.InputGradients = append(copies, copyBack), append(r.InputGradients, &place)
		if p.embeddings[i].Length > 0 {
			r.InputGradients = append(r.InputGradients, nil)
		}
	}
	var a struct {
		plugin.Reply
		Loss   plugin.Number `json:"loss"`
		Reason string        `json:"reason"`
		Absent []int         `json:"absent"`
	}
	if err := p.ask(r, &a); err != nil {
		return 0, nil, err
	}
	if err := (&optim.Control{Absent: a.Absent}).Validate(0); err != nil {
		return 0, nil, &Fault{p.cfg.Program.Title(), err.Error()}
	}
	for _, copyBack := range copies {
		copyBack()
	}
	if a.Reason != "" {
		p.reason = a.Reason
	}
	return float64(a.Loss), a.Absent, nil
}

// Reason says where the first loss came from that was no number, if the program knows.
func (p *Program) Reason() string { return p.reason }

// Outputs writes the logits of the records, or numbers, to out.
func (p *Program) Outputs(parameters []float32, b model.Arrays, out []float32) error {
	p.checkLength("parameters", len(parameters), p.size)
	p.checkLength("out", len(out), b.Rows*p.outputs)
	if b.Rows == 0 {
		return nil
	}
	r, copyBack := p.request("outputs", parameters, out)
	p.addInputs(r, b)
	if err := p.ask(r, new(plugin.Reply)); err != nil {
		return err
	}
	copyBack()
	return nil
}

// With returns a network that computes with these parameters as they are at each call.
func (p *Program) With(parameters []float32) model.Network { return network{p, parameters} }

type network struct {
	program    *Program
	parameters []float32
}

func (n network) Outputs(in model.Arrays, out []float32) error {
	return n.program.Outputs(n.parameters, in, out)
}

// request begins a request with parameters and the place of its result. These two lie at the same places every time.
func (p *Program) request(verb string, parameters, result []float32) (r *request, copyBack func()) {
	p.used = 0
	r = &request{Verb: verb, Parameters: p.lend(raw.Bytes(parameters))}
	r.Result, copyBack = p.borrow(result)
	return r, copyBack
}

func (p *Program) addInputs(r *request, b model.Arrays) {
	rows := int64(b.Rows)
	add := func(values []float32, shape ...int64) {
		r.Inputs = append(r.Inputs, plugin.Tensor{Datatype: "FP32", Shape: shape, Place: p.lend(raw.Bytes(values))})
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

// lend returns where the program sees some bytes, and copies them only if it has to.
func (p *Program) lend(values []byte) plugin.Place {
	if place, seen := p.find(values); seen {
		return place
	}
	place, room := p.take(len(values))
	copy(room, values)
	return place
}

// borrow returns where the program writes what shall be in values. copyBack brings it there.
func (p *Program) borrow(values []float32) (place plugin.Place, copyBack func()) {
	bytes := raw.Bytes(values)
	if place, seen := p.find(bytes); seen {
		return place, func() {}
	}
	place, room := p.take(len(bytes))
	return place, func() { copy(bytes, room) }
}

func (p *Program) find(values []byte) (place plugin.Place, seen bool) {
	at, seen := p.shared.Offset(values)
	return plugin.Place{Offset: int64(at), Bytes: int64(len(values)), Shared: true}, seen
}

// take returns room for this request.
func (p *Program) take(size int) (plugin.Place, []byte) {
	at := p.used
	p.used += (size + 63) &^ 63
	return plugin.Place{Offset: int64(at), Bytes: int64(size)}, p.memory.Bytes()[at:][:size]
}

// checkLength panics if a caller passes a slice that does not fit the model.
func (p *Program) checkLength(what string, got, want int) {
	if got != want {
		panic(fmt.Sprintf("program: %s has %d values, want %d", what, got, want))
	}
}
