package model

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The ways to shard a model; see Parallel.
const (
	SplitLayers   = "layers"
	SplitPipeline = "pipeline"
)

const (
	// MaxShards is the maximum number of shards in a model group.
	MaxShards = 64
	// MaxMicroBatches is the maximum number of micro-batches per batch.
	MaxMicroBatches = 1024
)

// Parallel configures model parallelism: how the shards of a model group divide the work of one replica, so that no
// process holds the whole model. These settings do not affect the result, except for the number of micro-batches of a
// module (G10). The zero value means no sharding.
type Parallel struct {
	// Shards is the number of shards. 0 means 1.
	Shards int `json:"shards,omitempty"`
	// Split is SplitLayers, in which each shard has some units of every dense layer, or SplitPipeline, in which each
	// has a run of consecutive layers.
	Split string `json:"split,omitempty"`
	// MicroBatches is the number of parts into which a pipeline splits a batch, so that its stages work concurrently. 0
	// means 1 for built-in layers, and DefaultMicroBatches for a module.
	MicroBatches int `json:"micro_batches,omitempty"`
}

// Active reports whether the model has several shards.
func (p Parallel) Active() bool { return p.Shards > 1 }

// IsDivided reports whether the model has several shards, or is a pipeline, which follows their rules with one shard too.
func (p Parallel) IsDivided() bool { return p.Active() || p.Split == SplitPipeline }

// Validate returns an error if a model with this spec cannot be sharded in this way. Model.Divide also checks the data.
func (p Parallel) Validate(spec Spec) error {
	if p.Shards < 0 || p.Shards > MaxShards || p.MicroBatches < 0 || p.MicroBatches > MaxMicroBatches {
		return fmt.Errorf("model: invalid model_parallel settings (%d shards, %d micro-batches): at most %d shards and %d micro-batches are supported",
			p.Shards, p.MicroBatches, MaxShards, MaxMicroBatches)
	}
	if !p.Active() {
		return nil
	}
	if spec.Program != nil {
		return p.validateProgram(spec.Program)
	}
	if spec.Factors > 0 {
		return errTableSharded
	}
	switch p.Split {
	case SplitLayers:
		if p.MicroBatches > 1 {
			return errors.New("model: micro_batches requires 'split: pipeline'")
		}
		for i, l := range spec.Layers {
			if l.Type != typeDense && l.Type != typeDropout {
				return fmt.Errorf("model: layers[%d]: 'split: layers' supports only dense layers, not %s; use 'split: pipeline'", i, l.Type)
			}
		}
	case SplitPipeline:
		if stages := spec.stages(); stages < p.Shards {
			return fmt.Errorf("model: a pipeline of %d shards needs at least one layer per shard, but the model has %d including the output layer; "+
				"use 'split: layers' or fewer shards", p.Shards, stages)
		}
		if loss := LossNamed(spec.Loss); loss != nil && loss.pairwise && p.MicroBatches > 1 {
			return fmt.Errorf("model: the %s loss compares records across the whole batch; set 'micro_batches: 1', or use 'split: layers'", loss.Name)
		}
		for i, l := range spec.Layers {
			if !slices.Contains(rowwise, l.Type) {
				return fmt.Errorf("model: layers[%d]: %s needs the whole batch, but a pipeline processes micro-batches (supported: %s)",
					i, l.Type, strings.Join(rowwise, ", "))
			}
		}
	default:
		return fmt.Errorf("model: unknown split %q (available: %s, %s)", p.Split, SplitLayers, SplitPipeline)
	}
	return nil
}

// errTableSharded rejects model parallelism for a model with an embedding table.
var errTableSharded = errors.New("model: a model with categorical columns cannot use model_parallel; " +
	"its embedding table is already sharded across the parameter servers")

// rowwise lists the layer types that process each record independently.
var rowwise = []string{typeDense, typeConvolution, typeMaxPool, typeDropout, typeLayerNorm, typeCross}

// stages returns the maximum number of pipeline stages: the layers plus the output layer. A stack of cross layers
// counts as one.
func (s Spec) stages() int {
	n := 1
	for i, l := range s.Layers {
		if i == 0 || l.Type != typeCross || s.Layers[i-1].Type != typeCross {
			n++
		}
	}
	return n
}
