package onnx

import (
	"slices"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnxpb"
)

// networkPrefix namespaces the values of an inlined network.
const networkPrefix = "network/"

// program inlines a program's network with its parameters. x names the normalized features.
func (w *writer) program(x string) (outputs string, opset, format int64) {
	if w.bundle.Graph == nil {
		fail("the model has no ONNX graph and runs only in its program: %s", w.bundle.Spec.Program.Layout.WhyNoNetwork())
	}
	read, err := onnxpb.Parse(w.bundle.Graph)
	if err != nil {
		fail("the model's ONNX graph: %w", errNoModel)
	}
	if err := bindBase(read.GetGraph(), w.bundle.Frozen); err != nil {
		fail("the model's ONNX graph: %w", err)
	}
	names := w.embeddings()
	names[featuresInput] = x
	for _, input := range read.GetGraph().GetInput() {
		name := input.GetName()
		if names[name] == "" {
			names[name] = w.weight(name)
		}
	}
	add := &renamer{names}
	for _, n := range read.GetGraph().GetNode() {
		add.node(n)
	}
	w.graph.Node = append(w.graph.Node, read.GetGraph().GetNode()...)
	add.weights(read.GetGraph().GetInitializer())
	w.graph.Initializer = append(w.graph.Initializer, read.GetGraph().GetInitializer()...)
	opset, format = exportOpset, max(exportIRVersion, read.GetIrVersion())
	for _, set := range read.GetOpsetImport() {
		if domainOf(set.GetDomain()) == "" {
			opset = max(opset, set.GetVersion())
		}
	}
	return add.name(read.GetGraph().GetOutput()[0].GetName()), opset, format
}

// embeddings adds the lookup for each of the program's embeddings and returns the value names by embedding.
func (w *writer) embeddings() map[string]string {
	names := make(map[string]string)
	embeddings := w.model.Embeddings()
	if len(embeddings) == 0 {
		return names
	}
	categories, err := w.bundle.Schema.ParseCategories(w.bundle.Schema.Categories)
	if err != nil {
		fail("%w", err)
	}
	isSeen := make([]bool, len(categories))
	for i := range embeddings {
		isSeen[w.model.EmbeddedCategory(i)] = true
	}
	var used []model.Category // in schema order, as in requests
	for i, c := range categories {
		if isSeen[i] {
			used = append(used, c)
		}
	}
	positions := w.columns(used)
	for i, e := range embeddings {
		width := w.model.Tables()[e.Table].Dimension
		rows := w.lookupRows(categories[w.model.EmbeddedCategory(i)], positions, e.Table)
		if e.Dimension < width {
			rows = w.node("Slice", nil, rows, w.ints(0), w.ints(int64(e.Dimension)), w.ints(1))
		}
		names[e.Name] = rows
	}
	return names
}

// renamer renames the values of an inlined graph to avoid conflicts with the enclosing graph.
type renamer struct{ names map[string]string }

func (r *renamer) name(name string) string {
	if known := r.names[name]; known != "" || name == "" {
		return known
	}
	return networkPrefix + name
}

func (r *renamer) node(n *onnxpb.NodeProto) {
	n.Name = networkPrefix + n.GetName()
	for _, list := range [][]string{n.Input, n.Output} {
		for i := range list {
			list[i] = r.name(list[i])
		}
	}
	for _, a := range n.GetAttribute() {
		if a.GetG() == nil {
			continue
		}
		for _, inner := range a.GetG().GetNode() {
			r.node(inner)
		}
		r.weights(a.GetG().GetInitializer())
		for _, port := range slices.Concat(a.GetG().GetInput(), a.GetG().GetOutput(), a.GetG().GetValueInfo()) {
			port.Name = r.name(port.Name)
		}
	}
}

func (r *renamer) weights(list []*onnxpb.TensorProto) {
	for _, t := range list {
		t.Name = r.name(t.Name)
	}
}
