package onnx

import (
	"fmt"
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/model/onnxpb"
)

// node is the information available to an operator at build time.
type node struct {
	*onnxpb.NodeProto
	version   int64 // opset version of the node's domain
	batch     int   // batch size declared in the file; 0 if dynamic
	files     *tensorLoader
	constants []tensor.Tensor // constant inputs; nil for the others
	types     []elementType   // input types; empty for Apply
	packed    []bool          // inputs that the operator has prepacked
	bodies    []*graph        // subgraphs; their captured values follow the inputs
	layer     *layer          // see makeLayer
	// isOnlyLowered is set by a lowering that has packed an input which the opFunc needs.
	isOnlyLowered bool

	builder *builder
	graph   *graph // the containing graph
}

func (n *node) String() string {
	if n.GetName() == "" {
		return n.GetOpType()
	}
	return fmt.Sprintf("%s %q", n.GetOpType(), n.GetName())
}

func (n *node) attribute(name string) *onnxpb.AttributeProto {
	i := slices.IndexFunc(n.GetAttribute(), func(a *onnxpb.AttributeProto) bool { return a.GetName() == name })
	if i < 0 {
		return nil
	}
	return n.GetAttribute()[i]
}

func (n *node) has(name string) bool { return n.attribute(name) != nil }

func (n *node) int(name string, fallback int) int {
	if a := n.attribute(name); a != nil {
		return int(a.GetI())
	}
	return fallback
}

func (n *node) float(name string, fallback float32) float32 {
	if a := n.attribute(name); a != nil {
		return a.GetF()
	}
	return fallback
}

func (n *node) str(name, fallback string) string {
	if a := n.attribute(name); a != nil {
		return string(a.GetS())
	}
	return fallback
}

func (n *node) ints(name string) []int { return convert[int](n.attribute(name).GetInts()) }

func (n *node) floats(name string) []float32 { return n.attribute(name).GetFloats() }

func (n *node) strs(name string) []string {
	var strs []string
	for _, text := range n.attribute(name).GetStrings() {
		strs = append(strs, string(text))
	}
	return strs
}

// tensor returns a tensor attribute, or nil.
func (n *node) tensor(name string) tensor.Tensor {
	a := n.attribute(name)
	if a.GetT() == nil {
		return nil
	}
	t, err := n.files.tensor(a.GetT())
	if err != nil {
		fail("%w", err)
	}
	return t
}

// constant returns input i if it is known at build time, or nil.
func (n *node) constant(i int) tensor.Tensor {
	if i >= len(n.constants) {
		return nil
	}
	return n.constants[i]
}

// hasInput reports whether optional input i is present.
func (n *node) hasInput(i int) bool { return i < len(n.GetInput()) && n.GetInput()[i] != "" }

// pack marks input i as prepacked by the operator, so that the original can be released.
func (n *node) pack(i int) {
	if n.packed == nil {
		n.packed = make([]bool, len(n.constants))
	}
	n.packed[i] = true
}

// optional returns input i, or nil if it is omitted.
func optional[T any](inputs []T, i int) (none T) {
	if i >= len(inputs) {
		return none
	}
	return inputs[i]
}

// axes returns an integer list that is the named attribute in older opsets and input i in newer ones.
func (n *node) axes(name string, inputs []tensor.Tensor, i int) []int {
	if n.has(name) {
		return n.ints(name)
	}
	if t := optional(inputs, i); t != nil {
		return convert[int](values[int64](t))
	}
	return nil
}
