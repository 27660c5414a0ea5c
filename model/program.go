package model

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Program is a model defined by user code, such as a PyTorch module. It replaces the layers of a Spec.
type Program struct {
	// Class names a class in a Python file, such as net:Net for the class Net in net.py.
	Class string `json:"class,omitempty"`
	// Command starts any other program that implements the protocol in docs/reference/plugins.md.
	Command []string `json:"command,omitempty"`
	// Arguments is a JSON object for the class's constructor, or for the command.
	Arguments json.RawMessage `json:"arguments,omitempty"`
	// Folder is the directory of the program's files, relative to the workflow file. Empty means the workflow's
	// directory.
	Folder string `json:"code,omitempty"`
	// Code is the digest of that directory's archive, packed like the code of a command step.
	Code string `json:"code_object,omitempty"`
	// Lock is the digest of the lock file of the program's Python environment. Without a lock file, the program uses the
	// node's interpreter.
	Lock string `json:"python_lock,omitempty"`
	// Seed is the seed with which the training job built the model. Reusing it gives the model the same constants
	// wherever it is loaded. It is nil before edition 6.
	Seed *uint64 `json:"constructor_seed,omitempty"`
	// Layout is the program's description of its model. The tensors are unknown until it is set.
	Layout *Layout `json:"layout,omitempty"`
}

// Layout is a program's description of its model: everything needed to store, partition and execute it.
type Layout struct {
	// Tensors are the parts of the flat vector: the parameters sorted by name, then the running averages sorted by
	// name. Those of a pipeline are sorted by stage first.
	Tensors []TensorShape `json:"tensors"`
	// Stages has the number of tensors in each stage of a module that is trained as a pipeline.
	Stages []int `json:"stages,omitempty"`
	// Ties lists the tensors that stages share with earlier stages, sorted by stage and tensor.
	Ties []Tie `json:"ties,omitempty"`
	// FrozenBytes has the part of Base that each stage uses. It is empty unless the model is a pipeline with a base.
	FrozenBytes []int `json:"frozen_bytes,omitempty"`
	// Averages is the number of values at the end that are running averages, see Model.NumAverages.
	Averages int `json:"averages,omitempty"`
	// Reserved is the number of values after the tensors in which a script stores the state of its loop. Servers and
	// checkpoints treat them as running averages. They start at 0, and are part of neither digest nor exported model.
	Reserved int `json:"reserved,omitempty"`
	// Base identifies the frozen tensors, which are not among Tensors.
	Base Base `json:"base,omitzero"`
	// Embeddings are the table lookups that the program receives with each batch.
	Embeddings []Embedding `json:"embeddings,omitempty"`
	// Processing is nil unless the program is a module with the method prepare or finish.
	Processing *Processing `json:"processing,omitempty"`
	// Hidden is set only if the program is a module, and only from edition 6 on.
	Hidden *HiddenState `json:"hidden,omitempty"`
	// Groups is set if the program's loss compares the records of a group, which must then share a batch.
	Groups bool `json:"groups,omitempty"`
	// Start is the blob key of the initial parameters, which exists as long as the job does. They are little-endian
	// float32 values in the order of Tensors.
	Start string `json:"start"`
	// Vectors is the blob key of the list of initial embedding rows, or empty. It exists as long as the job does.
	Vectors string `json:"vectors,omitempty"`
	// Network is the digest of the model's ONNX graph. If it is empty, NoNetwork has the reason.
	Network   string `json:"network,omitempty"`
	NoNetwork string `json:"no_network,omitempty"`
	// Vector is the number of outputs of each tower of a model with a catalog. Network is then the graph of the query
	// tower, and ItemNetwork that of the item tower.
	Vector      int    `json:"vector,omitempty"`
	ItemNetwork string `json:"item_network,omitempty"`
	// Numerics is the program's numerics class, such as "torch 2.13.0 cpu avx2 threads 1". If Repeatable is set,
	// programs of one class produce bit-for-bit identical results.
	Numerics   string `json:"numerics,omitempty"`
	Repeatable bool   `json:"repeatable,omitempty"`
}

// TensorShape is a tensor of a Layout.
type TensorShape struct {
	Name  string `json:"name"`
	Shape []int  `json:"shape"`
}

// reasonWording maps the stored phrases of Layout.NoNetwork to the phrases that are displayed. The stored form is
// covered by digests, so it cannot change.
var reasonWording = strings.NewReplacer(
	"its script has trained these parameters, and said nothing of its layers", "it was trained by a script with a custom loop, which exports only parameters",
	"what it says of a record depends on the records beside it", "its output for a record depends on the other records in the batch",
	"its graph says ", "the exported graph returns ",
	" of a record, and the program ", " for a sample record, but the program returns ",
	"the network of the model gives values of the shape ", "the exported graph returns shape ",
	"the network of the model", "the exported graph",
	"a network of ", "the exported graph has an invalid size of ",
)

// WhyNoNetwork returns NoNetwork in the wording that users see.
func (l *Layout) WhyNoNetwork() string { return reasonWording.Replace(l.NoNetwork) }

// ErrNoLayout is returned for a program that has not described its tensors yet.
var ErrNoLayout = errors.New("model: the model code has not reported its parameter shapes yet")

// Title returns the program's name for messages.
func (p *Program) Title() string {
	return cmp.Or(p.Class, strings.Join(p.Command, " "))
}

// validate returns an error for the first setting that does not apply to a program.
func (p *Program) validate(s Spec) error {
	switch loss := LossNamed(s.Loss); {
	case p.Class != "" && len(p.Command) > 0:
		return errors.New("model: 'command' and 'class' are mutually exclusive; remove one of them")
	case p.Class == "" && len(p.Command) == 0:
		return errors.New("model: 'class' or 'command' is required when 'arguments' or 'code' is set")
	case len(s.Layers) > 0:
		return fmt.Errorf("model: 'layers' applies only to built-in models; %s defines its own layers", p.Title())
	case len(s.Image) > 0:
		return fmt.Errorf("model: 'image' applies only to built-in models; %s receives each record unchanged", p.Title())
	case s.Factors != 0 || s.Pairs != nil:
		return fmt.Errorf("model: 'factors' and 'pairs' apply only to built-in models; %s declares its own embeddings", p.Title())
	case loss != nil && !loss.inPrograms:
		return errBuiltInOnly(loss, p)
	}
	return nil
}

func errBuiltInOnly(l *Loss, p *Program) error {
	return fmt.Errorf("model: the %s loss applies only to built-in models; define a custom loss in %s", l.Name, p.Title())
}

// validate checks the invariants that New relies on, since a layout comes from user code.
func (l *Layout) validate() error {
	size := 0
	for _, t := range l.Tensors {
		n := 1
		for _, side := range t.Shape {
			if side < 1 || side > maxParameters/n {
				return fmt.Errorf("model: tensor %q with shape %v is empty, or has more than %d values", t.Name, t.Shape, maxParameters)
			}
			n *= side
		}
		size += n
		if size > maxParameters {
			return fmt.Errorf("model: %q exceeds the limit of %d parameters in total", t.Name, maxParameters)
		}
	}
	if l.Averages < 0 || l.Averages >= size {
		return fmt.Errorf("model: no trainable parameters (%d values in total, %d of them running averages)", size, l.Averages)
	}
	if l.Reserved < 0 || l.Reserved > maxParameters-size {
		return fmt.Errorf("model: invalid number of reserved values %d: must be between 0 and %d", l.Reserved, maxParameters-size)
	}
	if len(l.Stages)+len(l.Ties)+len(l.FrozenBytes) > 0 {
		return l.validateStages()
	}
	return l.validateOrder(size - l.Averages)
}

// validateOrder checks that the tensors are sorted by name. averages is the offset at which the running averages start.
func (l *Layout) validateOrder(averages int) error {
	index, last := 0, ""
	for _, t := range l.Tensors {
		if index == averages {
			last = ""
		}
		if index < averages && index+t.Size() > averages {
			return fmt.Errorf("model: tensor %q contains both parameters and running averages; "+
				"the last %d values (the running averages) must be in separate tensors", t.Name, l.Averages)
		}
		if t.Name <= last {
			return fmt.Errorf("model: tensor %q is listed after %q; tensors must be sorted by name", t.Name, last)
		}
		index, last = index+t.Size(), t.Name
	}
	return nil
}

// Size returns the number of elements.
func (t TensorShape) Size() int {
	n := 1
	for _, side := range t.Shape {
		n *= side
	}
	return n
}

// Difference describes how the tensors and embeddings of another layout differ, or returns "".
func (l *Layout) Difference(other *Layout) string {
	if l.Averages != other.Averages && len(l.Tensors) == len(other.Tensors) {
		return fmt.Sprintf("the number of running averages changed from %d to %d", l.Averages, other.Averages)
	}
	oldShapes, newShapes := shapesOf(l), shapesOf(other)
	var all []string
	for _, t := range l.parts() {
		shape, exists := newShapes[t.Name]
		switch {
		case !exists:
			all = append(all, t.Name+" was removed")
		case !slices.Equal(shape, t.Shape):
			all = append(all, fmt.Sprintf("%s changed shape from %v to %v", t.Name, t.Shape, shape))
		}
	}
	for _, t := range other.parts() {
		if _, exists := oldShapes[t.Name]; !exists {
			all = append(all, t.Name+" was added")
		}
	}
	isSame := func(a, b TensorShape) bool { return a.Name == b.Name }
	if all == nil && len(l.Stages)+len(other.Stages) > 0 && !(slices.Equal(l.Stages, other.Stages) && slices.EqualFunc(l.Tensors, other.Tensors, isSame)) {
		return "the stages changed"
	}
	if all == nil && !slices.Equal(l.Ties, other.Ties) {
		return "the tied weights changed"
	}
	const maxListed = 4
	if len(all) > maxListed {
		all = append(all[:maxListed], fmt.Sprintf("and %d more", len(all)-maxListed))
	}
	return strings.Join(all, ", ")
}

func shapesOf(l *Layout) map[string][]int {
	shapes := make(map[string][]int, len(l.Tensors))
	for _, t := range l.parts() {
		shapes[t.Name] = t.Shape
	}
	return shapes
}

// parts returns the tensors, followed by the per-record shape of each embedding.
func (l *Layout) parts() []TensorShape {
	all := slices.Clone(l.Tensors)
	for _, e := range l.Embeddings {
		all = append(all, TensorShape{fmt.Sprintf("embedding %s of %s", e.Name, e.Category), e.Shape(1)[1:]})
	}
	return all
}

// addProgram lays out the tensors that a program has described.
func (m *Model) addProgram(p *Program, schema Schema) error {
	l := p.Layout
	if l == nil {
		return fmt.Errorf("%w: %s", ErrNoLayout, p.Title())
	}
	if err := l.validate(); err != nil {
		return err
	}
	if err := m.addEmbeddings(l.Embeddings, schema); err != nil {
		return err
	}
	for _, t := range l.Tensors {
		m.tensors = append(m.tensors, Tensor{Name: t.Name, Shape: t.Shape, Offset: m.size, Size: t.Size()})
		m.size += t.Size()
	}
	m.base, m.readsGroups = l.Base, l.Groups
	m.size += l.Reserved
	m.processing = l.Processing
	m.numAverages = l.Averages + l.Reserved
	return nil
}

// reserved returns Layout.Reserved of a program's model.
func (m *Model) reserved() int {
	last := m.tensors[len(m.tensors)-1]
	return m.size - last.Offset - last.Size
}

// TrainedEnds returns the end of each tensor in the flat vector, without the running averages. It returns nil unless a
// program computes the model.
func (m *Model) TrainedEnds() (ends []int) {
	for _, t := range m.tensors {
		if m.isProgram() && t.Offset < m.size-m.numAverages {
			ends = append(ends, t.Offset+t.Size)
		}
	}
	return ends
}

// TrainedMatching reports for each tensor of TrainedEnds whether its name contains one of parts. It returns nil if there
// are no parts.
func (m *Model) TrainedMatching(parts ...string) (matches []bool) {
	if len(parts) == 0 {
		return nil
	}
	for _, t := range m.tensors[:len(m.TrainedEnds())] {
		matches = append(matches, slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(t.Name, part) }))
	}
	return matches
}

// isProgram reports whether a program computes the model.
func (m *Model) isProgram() bool { return m.embeddings != nil }

// layout returns the Layout of a program's tensors.
func (m *Model) layout() *Layout {
	l := &Layout{Averages: m.numAverages - m.reserved()}
	for _, t := range m.tensors {
		l.Tensors = append(l.Tensors, TensorShape{t.Name, t.Shape})
	}
	return l
}

// BeginWith returns a copy of the model whose initial parameters are values, the content of Layout.Start. It retains
// values.
func (m *Model) BeginWith(values []float32) *Model {
	m.checkLength("start", len(values), m.size-m.reserved())
	initialized := *m
	initialized.initializers = make([]initializer, len(m.tensors))
	for i := range m.tensors {
		initialized.initializers[i] = initializer{tensor: i, values: m.slice(values, i)}
	}
	return &initialized
}
