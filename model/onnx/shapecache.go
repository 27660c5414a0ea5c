package onnx

import (
	"encoding/binary"
	"slices"
	"strings"
	"sync"

	"gorgonia.org/tensor"
)

// Most nodes of an exported transformer compute shapes from other shapes. Their results do not depend on the input
// values, so they are cached per input shape.

// maxCachedShapes bounds the cache, since a server sees arbitrary batch sizes.
const maxCachedShapes = 64

// shapeCache caches the values of a graph that depend only on the shapes of its inputs.
type shapeCache struct {
	steps  []bool // by step index: whether the step's results depend only on shapes
	values []int  // indexes of the cached values

	mu    sync.RWMutex // guards known
	known map[string][]tensor.Tensor
}

// newShapeCache returns nil if there is nothing to cache, or if the shape of some value depends on input values.
func (g *graph) newShapeCache() *shapeCache {
	shapeDerived := make([]bool, len(g.constants))
	for i, constant := range g.constants {
		shapeDerived[i] = constant != nil
	}
	s := &shapeCache{steps: make([]bool, len(g.steps)), known: make(map[string][]tensor.Tensor)}
	for i, step := range g.steps {
		dependsOnData := func(from int) bool { return from >= 0 && !shapeDerived[from] }
		op := step.GetOpType()
		s.steps[i] = op == "Shape" || op == "Size" || !slices.ContainsFunc(step.from, dependsOnData)
		if !s.steps[i] && slices.ContainsFunc(step.from[min(firstShapeInput(op), len(step.from)):], dependsOnData) {
			return nil
		}
		for _, to := range step.to {
			if to >= 0 && s.steps[i] {
				shapeDerived[to] = true
				s.values = append(s.values, to)
			}
		}
	}
	if len(s.values) == 0 {
		return nil
	}
	return s
}

// firstShapeInput returns the index of the first input whose values affect an operator's output shape, or a huge index
// if none does.
func firstShapeInput(op string) int {
	switch op {
	case "ConstantOfShape", "Range", "If", "Loop":
		return 0
	case "Reshape", "Expand", "Tile", "TopK", "Unsqueeze", "Squeeze", "Split", "Slice", "Pad":
		return 1
	}
	if strings.HasPrefix(op, "Reduce") {
		return 1
	}
	return 1 << 20
}

// lookup returns the cached values for the shapes of inputs, or nil, and the cache key.
func (s *shapeCache) lookup(inputs []tensor.Tensor) (known []tensor.Tensor, shapes string) {
	var key []byte
	for _, input := range inputs {
		key = append(key, byte(input.Dims()))
		for _, n := range input.Shape() {
			key = binary.AppendUvarint(key, uint64(n))
		}
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.known[string(key)], string(key)
}

// store caches the values of a completed run, unless the cache is full.
func (s *shapeCache) store(shapes string, values []tensor.Tensor) {
	known := make([]tensor.Tensor, len(s.values))
	for i, value := range s.values {
		known[i] = values[value]
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.known) < maxCachedShapes {
		s.known[shapes] = known
	}
}
