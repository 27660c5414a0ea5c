package onnx

import (
	"fmt"
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/model/onnxpb"
)

// node is what an operator knows before it runs.
type node struct {
	*onnxpb.NodeProto
	version   int64 // of the operators of its domain
	batch     int   // how many records the file was written for; 0 for any number
	files     *files
	constants []tensor.Tensor // its inputs, where they are known
	types     []elementType   // of its inputs; empty for Apply
	packed    []bool          // inputs that the operator has in a form of its own
	bodies    []*graph        // graphs that the operator runs; what these capture follows the inputs

	builder *builder
	graph   *graph // around the node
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

func (n *node) int(name string, otherwise int) int {
	if a := n.attribute(name); a != nil {
		return int(a.GetI())
	}
	return otherwise
}

func (n *node) float(name string, otherwise float32) float32 {
	if a := n.attribute(name); a != nil {
		return a.GetF()
	}
	return otherwise
}

func (n *node) text(name, otherwise string) string {
	if a := n.attribute(name); a != nil {
		return string(a.GetS())
	}
	return otherwise
}

func (n *node) ints(name string) []int { return toInts(n.attribute(name).GetInts()) }

func (n *node) floats(name string) []float32 { return n.attribute(name).GetFloats() }

func (n *node) texts(name string) []string {
	var texts []string
	for _, text := range n.attribute(name).GetStrings() {
		texts = append(texts, string(text))
	}
	return texts
}

// tensor returns an attribute that is one, or nil.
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

// constant returns an input that is known before the model runs, or nil.
func (n *node) constant(i int) tensor.Tensor {
	if i >= len(n.constants) {
		return nil
	}
	return n.constants[i]
}

// given reports whether the node has an optional input.
func (n *node) given(i int) bool { return i < len(n.GetInput()) && n.GetInput()[i] != "" }

// pack marks an input that the operator keeps in a form of its own, so that the model can forget the other one.
func (n *node) pack(i int) {
	if n.packed == nil {
		n.packed = make([]bool, len(n.constants))
	}
	n.packed[i] = true
}

// optional returns an input that may be missing.
func optional(inputs []tensor.Tensor, i int) tensor.Tensor {
	if i >= len(inputs) {
		return nil
	}
	return inputs[i]
}

// axes returns the setting that was an attribute in earlier versions of an operator and is an input now.
func (n *node) axes(name string, inputs []tensor.Tensor, i int) []int {
	if n.has(name) {
		return n.ints(name)
	}
	if t := optional(inputs, i); t != nil {
		return toInts(values[int64](t))
	}
	return nil
}

func toInts(list []int64) []int {
	ints := make([]int, len(list))
	for i, x := range list {
		ints[i] = int(x)
	}
	return ints
}
