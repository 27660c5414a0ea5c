package model

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
)

// DefaultMicroBatches keeps the two shards of a pipeline busy 80% of the time.
const DefaultMicroBatches = 4

// useFSDP is the fix that errors suggest for a kind of sharding that programs do not support.
const useFSDP = "shard it with FSDP in a distributed script (see docs/guides/distributed-scripts.md)"

// Stage is a part of a module that is trained as a pipeline (G10). Its tensors are the range [First, End) of the flat vector.
type Stage struct{ First, End int }

// Tie is a stage's use of a tensor that belongs to an earlier stage (G13). Tensor is an index of Layout.Tensors.
type Tie struct {
	Stage  int `json:"stage"`
	Tensor int `json:"tensor"`
}

// Loan is a Tie in a Division.
type Loan struct {
	Tie
	// Owner is the shard with the tensor, and Borrower the one with the stage. They may be the same.
	Owner, Borrower int
	// Offset and Size locate the tensor in the owner's parameters.
	Offset, Size int
}

// In returns the tensor's part of the owner's parameters or gradient.
func (l Loan) In(vector []float32) []float32 { return vector[l.Offset:][:l.Size] }

// IsPipeline reports whether the program runs stage by stage. p may be nil.
func (p *Program) IsPipeline() bool { return p != nil && p.Layout != nil && len(p.Layout.Stages) > 0 }

// StageRanges returns the stages of a valid layout, if it has any.
func (l *Layout) StageRanges() (stages []Stage) {
	tensors, end := l.Tensors, 0
	for _, n := range l.Stages {
		first := end
		for _, t := range tensors[:n] {
			end += t.Size()
		}
		stages, tensors = append(stages, Stage{first, end}), tensors[n:]
	}
	return stages
}

// StageBytes returns the size of the tensors that each stage of a valid layout uses, including the tied and frozen ones.
func (l *Layout) StageBytes() []int {
	bytes := make([]int, len(l.Stages))
	copy(bytes, l.FrozenBytes)
	for i, stage := range l.StageRanges() {
		bytes[i] += 4 * (stage.End - stage.First)
	}
	for _, tie := range l.Ties {
		bytes[tie.Stage] += 4 * l.Tensors[tie.Tensor].Size()
	}
	return bytes
}

// validateStages is validateOrder for a layout with stages.
func (l *Layout) validateStages() error {
	errInvalid := errors.New("model: the stages must divide all tensors among them, each sorted by name, and nothing else may be stored")
	tensors, names := l.Tensors, make(map[string]bool)
	for _, n := range l.Stages {
		if n < 0 || n > len(tensors) || !slices.IsSortedFunc(tensors[:n], func(a, b TensorShape) int { return cmp.Compare(a.Name, b.Name) }) {
			return errInvalid
		}
		for _, t := range tensors[:n] {
			names[t.Name] = true
		}
		tensors = tensors[n:]
	}
	if len(names) != len(l.Tensors) || l.Averages+l.Reserved+len(l.Embeddings) > 0 {
		return errInvalid
	}
	exceedsBase := func(bytes int) bool { return bytes < 0 || int64(bytes) > l.Base.Bytes }
	if (l.Base != (Base{}) && len(l.FrozenBytes) != len(l.Stages)) || slices.ContainsFunc(l.FrozenBytes, exceedsBase) {
		return errors.New("model: each stage must report its part of the frozen weights")
	}
	return l.validateTies()
}

// validateTies checks the ties of a layout whose stages are valid.
func (l *Layout) validateTies() error {
	earlier := make([]int, len(l.Stages)) // the number of tensors before each stage
	for i := 1; i < len(earlier); i++ {
		earlier[i] = earlier[i-1] + l.Stages[i-1]
	}
	var last Tie
	for _, tie := range l.Ties {
		isSorted := tie.Stage > last.Stage || (tie.Stage == last.Stage && tie.Tensor > last.Tensor)
		if !isSorted || tie.Stage >= len(l.Stages) || tie.Tensor < 0 || tie.Tensor >= earlier[tie.Stage] {
			return errors.New("model: ties must be sorted, and each must name a tensor of an earlier stage")
		}
		last = tie
	}
	return nil
}

// validateProgram is Validate for a program with several shards.
func (p Parallel) validateProgram(program *Program) error {
	switch {
	case program.Class == "":
		return errors.New("model: only built-in models and PyTorch modules can be sharded; remove model_parallel, or " + useFSDP)
	case p.Split != SplitPipeline:
		return errors.New("model: 'split: layers' (tensor parallelism) does not support PyTorch modules; " +
			"use 'split: pipeline' (see docs/guides/pipelines.md), or " + useFSDP)
	}
	return nil
}

// splitStages assigns consecutive stages to shards, minimizing the parameters of the largest shard. A stage without
// parameters stays with the one before it. A shard with only frozen or borrowed parameters has no part of the flat vector.
func (d *Division) splitStages(l *Layout, shards int) error {
	var starts, sizes []int
	for i, bytes := range l.StageBytes() {
		if bytes > 0 {
			starts, sizes = append(starts, i), append(sizes, bytes)
		}
	}
	if len(sizes) < shards {
		return fmt.Errorf("model: a pipeline of %d shards needs a stage with parameters for each, but the module has %d; "+
			"return more stages from pipeline_stages, or use fewer shards", shards, len(sizes))
	}
	starts = append(starts, len(l.Stages))
	first, firstTensor := 0, 0
	for _, next := range balance(sizes, shards) {
		end, endTensor := starts[next], firstTensor
		for _, n := range l.Stages[first:end] {
			endTensor += n
		}
		d.add(*d.unsharded, d.all(firstTensor, endTensor))
		d.stages = append(d.stages, span{first, end})
		first, firstTensor = end, endTensor
	}
	for _, tie := range l.Ties {
		owner := slices.IndexFunc(d.columns, func(columns []span) bool { return columns[tie.Tensor].width() > 0 })
		borrower := slices.IndexFunc(d.stages, func(stages span) bool { return tie.Stage < stages.end })
		t := d.shards[owner].tensors[tie.Tensor]
		d.loans = append(d.loans, Loan{Tie: tie, Owner: owner, Borrower: borrower, Offset: t.Offset, Size: t.Size})
	}
	return nil
}

// Loans returns a Loan for each of Layout.Ties. The caller must not modify it.
func (d *Division) Loans() []Loan { return d.loans }

// StagesOf returns the range [first, end) of a module's stages that a shard runs.
func (d *Division) StagesOf(shard int) (first, end int) {
	return d.stages[shard].first, d.stages[shard].end
}

// Direction distinguishes the forward pass of a micro-batch from its backward pass.
type Direction bool

// The values of Direction.
const (
	Forward  Direction = false
	Backward Direction = true
)

// Schedule yields the passes of a pipeline's shard, each with its micro-batch. Under the 1F1B schedule (Narayanan et al.
// 2019, "PipeDream"), a shard runs each backward pass as early as possible, so it keeps the activations of at most one
// micro-batch per later shard, plus one. Backward passes are in record order (G5).
func Schedule(shard, shards, microBatches int) iter.Seq2[Direction, int] {
	return func(yield func(Direction, int) bool) {
		warmup := shards - 1 - shard // forward passes before the first backward pass
		for i := range microBatches + warmup {
			if (i < microBatches && !yield(Forward, i)) || (i >= warmup && !yield(Backward, i-warmup)) {
				return
			}
		}
	}
}
