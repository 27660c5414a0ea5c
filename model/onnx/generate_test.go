package onnx

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/model/onnxpb"
)

// generated is a random graph in which records do not affect each other.
type generated struct {
	*rand.Rand
	graph  *onnxpb.GraphProto
	inputs []term
	terms  []term // all values so far, with the records first
	names  int
}

// term is a value, with the shape of one record.
type term struct {
	name  string
	shape []int
}

func (x term) rank() int { return len(x.shape) }

type attributes map[string]any

func generate(seed uint64) *generated {
	g := &generated{Rand: rand.New(rand.NewPCG(seed, 7)), graph: &onnxpb.GraphProto{Name: "generated"}}
	width, length := []int{3, 8, 16, 20}[g.IntN(4)], 2+g.IntN(5)
	for i := range 2 + g.IntN(3) {
		shape := [][]int{{width}, {width}, {length, width}, {length, width}, {length}, {2, length, width}}[g.IntN(6)]
		g.inputs = append(g.inputs, term{fmt.Sprint("input", i), shape})
	}
	g.terms = slices.Clone(g.inputs)
	for range 3 + g.IntN(14) {
		if x := g.step(g.pick()); size(x.shape) <= 2000 && x.rank() <= 4 {
			g.terms = append(g.terms, x)
		}
	}
	var all []term
	for _, x := range g.terms[len(g.terms)-2:] {
		all = append(all, g.reshape(x, size(x.shape)))
	}
	g.graph.Output = []*onnxpb.ValueInfoProto{floatPort(g.concat(0, all...).name, nil)}
	return g
}

func floatPort(name string, shape []int) *onnxpb.ValueInfoProto {
	port := &onnxpb.TypeProto_Tensor{ElemType: int32(typeFloat)}
	if shape != nil {
		port.Shape = &onnxpb.TensorShapeProto{Dim: []*onnxpb.TensorShapeProto_Dimension{{Value: &onnxpb.TensorShapeProto_Dimension_DimParam{DimParam: "n"}}}}
		for _, n := range shape {
			port.Shape.Dim = append(port.Shape.Dim, &onnxpb.TensorShapeProto_Dimension{Value: &onnxpb.TensorShapeProto_Dimension_DimValue{DimValue: int64(n)}})
		}
	}
	return &onnxpb.ValueInfoProto{Name: name, Type: &onnxpb.TypeProto{Value: &onnxpb.TypeProto_TensorType{TensorType: port}}}
}

// model returns the model file. If constants is not nil, it has the inputs, so that opening the file folds all nodes.
func (g *generated) model(constants []argument) []byte {
	graph := proto.CloneOf(g.graph)
	for i, x := range g.inputs {
		if constants == nil {
			graph.Input = append(graph.Input, floatPort(x.name, x.shape))
		} else {
			graph.Initializer = append(graph.Initializer, floatProto(x.name, constants[i].shape, constants[i].floats))
		}
	}
	content, _ := proto.Marshal(&onnxpb.ModelProto{IrVersion: 9, OpsetImport: []*onnxpb.OperatorSetIdProto{{Version: 20}}, Graph: graph})
	return content
}

func floatProto(name string, shape []int, values []float32) *onnxpb.TensorProto {
	return &onnxpb.TensorProto{Name: name, DataType: int32(typeFloat), Dims: convert[int64](shape), FloatData: values}
}

func (g *generated) newName() string {
	g.names++
	return fmt.Sprint("value", g.names)
}

func (g *generated) values(n int, scale, offset float32) []float32 {
	list := make([]float32, n)
	for i := range list {
		list[i] = (2*g.Float32()-1)*scale + offset
	}
	return list
}

func (g *generated) weights(scale, offset float32, shape ...int) string {
	t := floatProto(g.newName(), shape, g.values(size(shape), scale, offset))
	g.graph.Initializer = append(g.graph.Initializer, t)
	return t.Name
}

func (g *generated) ints(list ...int) string {
	t := &onnxpb.TensorProto{Name: g.newName(), DataType: int32(typeInt64), Dims: []int64{int64(len(list))}, Int64Data: convert[int64](list)}
	g.graph.Initializer = append(g.graph.Initializer, t)
	return t.Name
}

func (g *generated) node(op string, with attributes, inputs ...string) string {
	n := &onnxpb.NodeProto{OpType: op, Input: inputs, Output: []string{g.newName()}}
	for name, value := range with {
		switch value := value.(type) {
		case int:
			n.Attribute = append(n.Attribute, &onnxpb.AttributeProto{Name: name, Type: onnxpb.AttributeProto_INT, I: int64(value)})
		case []int:
			n.Attribute = append(n.Attribute, &onnxpb.AttributeProto{Name: name, Type: onnxpb.AttributeProto_INTS, Ints: convert[int64](value)})
		}
	}
	g.graph.Node = append(g.graph.Node, n)
	return n.Output[0]
}

// pick prefers the latest value, so that the graph gets deep.
func (g *generated) pick() term { return g.terms[min(g.IntN(2*len(g.terms)), len(g.terms)-1)] }

func (g *generated) oneOf(names ...string) string { return names[g.IntN(len(names))] }

func (g *generated) reshape(x term, shape ...int) term {
	return term{g.node("Reshape", nil, x.name, g.ints(append([]int{-1}, shape...)...)), shape}
}

func (g *generated) concat(dim int, parts ...term) term {
	shape := slices.Clone(parts[0].shape)
	for _, x := range parts[1:] {
		shape[dim] += x.shape[dim]
	}
	return term{g.node("Concat", attributes{"axis": 1 + dim}, mapSlice(parts, func(x term) string { return x.name })...), shape}
}

// other returns another value of the given shape: a broadcast, or the result of a layer.
func (g *generated) other(shape []int) term {
	x := g.terms[g.IntN(len(g.terms))]
	switch last := len(shape) - 1; {
	case size(x.shape) == size(shape):
		return g.reshape(x, shape...)
	case size(x.shape) != shape[last]:
		x = g.linear(g.reshape(x, size(x.shape)), shape[last])
	}
	x = g.reshape(x, append(slices.Repeat([]int{1}, len(shape)-1), lastOf(shape))...)
	return term{g.node("Expand", nil, x.name, g.ints(append([]int{1}, shape...)...)), shape}
}

// linear applies a layer in one of the ways in which PyTorch exports it.
func (g *generated) linear(x term, units int) term {
	depth, shape := lastOf(x.shape), append(slices.Clone(x.shape[:x.rank()-1]), units)
	scale := 1 / float32(1+depth/8)
	switch g.IntN(3) {
	case 0:
		return term{g.node("Add", nil, g.node("MatMul", nil, x.name, g.weights(scale, 0, depth, units)), g.weights(1, 0, units)), shape}
	case 1:
		if x.rank() == 2 { // with the time first
			swap := attributes{"perm": []int{1, 0, 2}}
			return term{g.node("Transpose", swap, g.node("MatMul", nil, g.node("Transpose", swap, x.name), g.weights(scale, 0, depth, units))), shape}
		}
	}
	rows := g.node("Gemm", attributes{"transB": 1}, g.reshape(x, depth).name, g.weights(scale, 0, units, depth), g.weights(1, 0, units))
	return g.reshape(g.perhapsNormalized(term{rows, []int{units}}), shape...)
}

func (g *generated) perhapsNormalized(x term) term {
	if g.IntN(2) == 0 {
		n := x.shape[0]
		x.name = g.node("BatchNormalization", nil, x.name, g.weights(1, 0, n), g.weights(1, 0, n), g.weights(1, 0, n), g.weights(0.5, 1, n))
	}
	return x
}

// step returns a random function of x.
func (g *generated) step(x term) term {
	dim := g.IntN(x.rank())
	resized := func(n int) []int { return slices.Concat(x.shape[:dim], []int{n}, x.shape[dim+1:]) }
	switch g.IntN(22) {
	case 0, 1:
		return term{g.node(g.oneOf("Relu", "Tanh", "Sigmoid", "Gelu", "Neg", "Abs", "HardSwish", "LeakyRelu", "Softsign"), nil, x.name), x.shape}
	case 2, 3:
		return term{g.node(g.oneOf("Add", "Sub", "Mul", "Max", "Min"), nil, x.name, g.other(x.shape).name), x.shape}
	case 4:
		return term{g.node(g.oneOf("Add", "Mul", "Div", "PRelu"), nil, x.name, g.weights(0.5, 1, x.shape[dim:]...)), x.shape}
	case 5, 6, 7:
		parts := []term{x, g.other(x.shape), g.other(resized(1 + g.IntN(20)))}[:2+g.IntN(2)]
		g.Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
		return g.concat(dim, parts...)
	case 10:
		hidden := g.linear(x, 64+g.IntN(10))
		return g.linear(term{g.node("Relu", nil, hidden.name), hidden.shape}, 120+g.IntN(20))
	case 8, 9:
		return g.linear(x, 1+g.IntN(40))
	case 11:
		order := g.Perm(x.rank())
		perm := append([]int{0}, mapSlice(order, func(d int) int { return d + 1 })...)
		return term{g.node("Transpose", attributes{"perm": perm}, x.name), mapSlice(order, func(d int) int { return x.shape[d] })}
	case 12:
		n := 1 + g.IntN(6)
		for size(x.shape)%n != 0 {
			n--
		}
		return g.reshape(x, [][]int{{size(x.shape)}, {n, size(x.shape) / n}, {size(x.shape) / n, n}}[g.IntN(3)]...)
	case 13:
		first, step := g.IntN(x.shape[dim]), 1+g.IntN(2)
		return term{g.node("Slice", nil, x.name, g.ints(first), g.ints(1000000), g.ints(1+dim), g.ints(step)), resized((x.shape[dim]-first-1)/step + 1)}
	case 14:
		indices := mapSlice(make([]int, 1+g.IntN(5)), func(int) int { return g.IntN(2*x.shape[dim]) - x.shape[dim] })
		return term{g.node("Gather", attributes{"axis": 1 + dim}, x.name, g.ints(indices...)), resized(len(indices))}
	case 15:
		reduced := g.node(g.oneOf("ReduceSum", "ReduceMean", "ReduceMax", "ReduceL2"), nil, g.node("Tanh", nil, x.name), g.ints(1+dim))
		return []term{{reduced, resized(1)}, {g.node("Sub", nil, x.name, reduced), x.shape}}[g.IntN(2)]
	case 16:
		return term{g.node(g.oneOf("Softmax", "LogSoftmax"), attributes{"axis": 1 + dim}, x.name), x.shape}
	case 17:
		spread := g.node("Add", nil, x.name, g.weights(4, 0, x.shape[dim:]...)) // Nearly equal values would amplify the rounding.
		return term{g.node("LayerNormalization", attributes{"axis": 1 + dim}, spread, g.weights(1, 0, x.shape[dim:]...)), x.shape}
	case 18:
		input := g.inputs[g.IntN(len(g.inputs))]
		mask := g.node(g.oneOf("Less", "GreaterOrEqual"), nil, input.name, g.weights(0.5, 0))
		return term{g.node("Where", nil, mask, g.other(input.shape).name, g.weights(1, 0)), input.shape}
	case 19:
		return term{g.node("Tile", nil, x.name, g.ints(slices.Insert(slices.Repeat([]int{1}, x.rank()), 1+dim, 2)...)), resized(2 * x.shape[dim])}
	case 20:
		return term{g.node("Tanh", nil, g.node("CumSum", nil, x.name, g.ints(1+dim))), x.shape} // CumSum has no lowering.
	}
	if x.rank() == 2 && g.IntN(2) == 0 {
		y := g.other([]int{1 + g.IntN(6), x.shape[1]})
		product := g.node("MatMul", nil, g.node("Tanh", nil, x.name), g.node("Transpose", attributes{"perm": []int{0, 2, 1}}, y.name))
		return term{product, []int{x.shape[0], y.shape[0]}}
	}
	return g.window(x)
}

// window returns a convolution or a pooling of x, if it is an image.
func (g *generated) window(x term) term {
	if x.rank() < 2 || x.rank() > 3 {
		return g.perhapsNormalized(x)
	}
	rank, stride, channels := x.rank()-1, 1+g.IntN(2), x.shape[0]
	shape := mapSlice(x.shape, func(n int) int { return (n-1)/stride + 1 })
	with := attributes{"kernel_shape": slices.Repeat([]int{3}, rank), "pads": slices.Repeat([]int{1}, 2*rank), "strides": slices.Repeat([]int{stride}, rank)}
	if g.IntN(3) == 0 {
		shape[0] = channels
		return term{g.node(g.oneOf("MaxPool", "AveragePool"), with, x.name), shape}
	}
	groups := []int{1, channels}[g.IntN(2)]
	with["group"], shape[0] = groups, groups*(1+g.IntN(1+36/groups/groups))
	filters := g.weights(1/float32(1+channels/groups), 0, slices.Concat([]int{shape[0], channels / groups}, slices.Repeat([]int{3}, rank))...)
	return g.perhapsNormalized(term{g.node("Conv", with, x.name, filters, g.weights(1, 0, shape[0])), shape})
}

// records returns random inputs. Some of them are the same in all records.
func (g *generated) records(count int) (expanded, shared []argument) {
	for _, x := range g.inputs {
		a := argument{shape: append([]int{count}, x.shape...), floats: g.values(count*size(x.shape), 1, 0)}
		compact := a
		if g.IntN(2) == 0 {
			compact.floats, compact.isShared = a.floats[:size(x.shape)], true
			a.floats = slices.Repeat(compact.floats, count)
		}
		expanded, shared = append(expanded, a), append(shared, compact)
	}
	return expanded, shared
}
