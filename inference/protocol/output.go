package protocol

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
)

// Tensor is an input or output of an imported model.
type Tensor struct {
	Datatype string
	// Shape starts with the number of records.
	Shape []int64
	// Data is row-major and little-endian. A BOOL is one byte, and a BYTES element has a uint32 length prefix.
	Data []byte
}

// Result holds a model's predictions for the records of a Query.
type Result struct {
	// Values is set for a model that Weir trained. Each record has either one probability per class or one number.
	Values []float32
	// Tensors is set for an imported model, in the order of its outputs.
	Tensors []Tensor
	// Unknown counts the category values that the model did not see in training.
	Unknown Unknown
	// Explanation is set if Query.Explains.
	Explanation *Explanation
	// Items is set by Query.KeepItems.
	Items []Item
}

// output is a response tensor. Its values are in one of floats, labels, strings and data.
type output struct {
	name, datatype string
	shape          []int64
	binary         bool
	floats         []float32
	labels         []int // indexes into classes
	strings        []string
	data           []byte // raw values from an imported model
	classes        []class
}

// class is a class name with its precomputed JSON encoding.
type class struct {
	name string
	json []byte
}

func newClasses(names []string) []class {
	classes := make([]class, len(names))
	for i, name := range names {
		classes[i] = class{name, appendString(nil, name)}
	}
	return classes
}

// outputs builds the tensors that the client requested.
func (q *Query) outputs(result *Result) ([]output, error) {
	m := q.model
	outputs := make([]output, len(q.options.outputs))
	for i, w := range q.options.outputs {
		port := &q.ports()[w.output]
		o := &outputs[i]
		*o = output{name: port.Name, datatype: port.Datatype, binary: w.binary, classes: m.classes}
		switch {
		case q.options.top.Count > 0:
			o.setItems(result.Items)
		case m.isImported:
			t := &result.Tensors[w.output]
			o.datatype, o.shape = t.Datatype, t.Shape
			if t.Datatype == model.DatatypeText {
				o.strings = decodeStrings(t.Data)
			} else {
				o.data = t.Data
			}
		case m.signature.Labels != nil:
			o.shape = []int64{int64(q.Records.Count)}
			o.floats = make([]float32, q.Records.Count)
			for record := range o.floats {
				o.floats[record] = result.Values[record*len(m.signature.Labels)+w.output]
			}
		case port.Name == model.LabelOutput:
			o.shape, o.labels = []int64{int64(q.Records.Count)}, m.labels(result.Values)
		default:
			o.shape = append([]int64{int64(q.Records.Count)}, port.Shape...)
			o.floats = result.Values
		}
		if m.classOrder != nil && port.Name == model.ProbabilitiesOutput {
			o.reorderClasses(m.classOrder)
		}
		if w.classes > 0 {
			o.classify(w.classes)
		}
		isJSON := !o.binary && q.options.format != asTyped && q.options.format != asRaw
		if !isJSON {
			continue
		}
		if record, found := o.firstNonFinite(); found {
			return nil, Errorf(codeBadRequest, "record %d: output %q has values that JSON cannot represent, such as NaN; "+
				"check the record for missing or extreme numbers that the model does not handle, or request the output with binary_data", record+1, o.name)
		}
	}
	if q.options.explain {
		return q.appendExplanation(outputs, result.Explanation)
	}
	return outputs, nil
}

// Labels returns each record's predicted class name, given the probabilities from a model that Weir trained.
func (m *Model) Labels(probabilities []float32) []string {
	names := make([]string, len(probabilities)/len(m.classes))
	for i, class := range m.labels(probabilities) {
		names[i] = m.classes[class].name
	}
	return names
}

// labels returns the index of each record's predicted class.
func (m *Model) labels(probabilities []float32) []int {
	classes := len(m.classes)
	indexes := make([]int, 0, len(probabilities)/classes)
	for ; len(probabilities) > 0; probabilities = probabilities[classes:] {
		indexes = append(indexes, m.signature.Decision.Decide(probabilities[:classes]))
	}
	return indexes
}

// classify implements Triton's classification extension: it keeps the top k values of each record, where k is count,
// and formats them as "value:index:class" strings.
func (o *output) classify(count int) {
	if o.data != nil {
		o.floats = make([]float32, len(o.data)/4)
		for i := range o.floats {
			o.floats[i] = math.Float32frombits(binary.LittleEndian.Uint32(o.data[4*i:]))
		}
	}
	records, width := int(o.shape[0]), 0
	if records > 0 {
		width = len(o.floats) / records
	}
	count = min(count, width)
	o.strings = make([]string, 0, records*count)
	order := make([]int, width)
	for values := o.floats; len(values) > 0 && width > 0; values = values[width:] {
		for i := range order {
			order[i] = i
		}
		slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(values[b], values[a]) })
		for _, index := range order[:count] {
			text := fmt.Sprintf("%f:%d", values[index], index)
			if len(o.classes) == width {
				text += ":" + o.classes[index].name
			}
			o.strings = append(o.strings, text)
		}
	}
	o.datatype = model.DatatypeText
	o.shape = []int64{int64(records), int64(count)}
	o.floats = nil
	o.data = nil
}

// firstNonFinite returns the index of the first record with a value that is not finite, which JSON cannot represent.
func (o *output) firstNonFinite() (record int, found bool) {
	if o.data == nil {
		if kernel.Finite(o.floats) {
			return 0, false
		}
		i := slices.IndexFunc(o.floats, func(x float32) bool { return x*0 != 0 })
		return i * int(o.shape[0]) / len(o.floats), true
	}
	d := datatypes[o.datatype]
	if d.bits == 0 {
		return 0, false
	}
	for i := 0; i < len(o.data); i += d.size {
		if v := d.read(o.data[i:]); math.IsNaN(v.float) || math.IsInf(v.float, 0) {
			return i * int(o.shape[0]) / len(o.data), true
		}
	}
	return 0, false
}

// rawBytes returns the size of the binary encoding.
func (o *output) rawBytes() int {
	n := 4*len(o.floats) + 4*len(o.labels) + 4*len(o.strings) + len(o.data)
	for _, index := range o.labels {
		n += len(o.classes[index].name)
	}
	for _, word := range o.strings {
		n += len(word)
	}
	return n
}

// appendRaw appends the binary encoding.
func (o *output) appendRaw(b []byte) []byte {
	for _, index := range o.labels {
		b = append(binary.LittleEndian.AppendUint32(b, uint32(len(o.classes[index].name))), o.classes[index].name...)
	}
	for _, word := range o.strings {
		b = append(binary.LittleEndian.AppendUint32(b, uint32(len(word))), word...)
	}
	for _, x := range o.floats {
		b = binary.LittleEndian.AppendUint32(b, math.Float32bits(x))
	}
	return append(b, o.data...)
}

// length returns the number of values.
func (o *output) length() int {
	n := len(o.labels) + len(o.strings) + len(o.floats)
	if len(o.data) > 0 {
		n += len(o.data) / datatypes[o.datatype].size
	}
	return n
}

// appendList appends the values as a flat JSON list.
func (o *output) appendList(b []byte) []byte {
	b = append(b, '[')
	for i := range o.length() {
		if i > 0 {
			b = append(b, ',')
		}
		b = o.appendValue(b, i)
	}
	return append(b, ']')
}

func (o *output) appendValue(b []byte, i int) []byte {
	switch {
	case len(o.floats) > 0:
		return appendFloat(b, float64(o.floats[i]), 32)
	case len(o.labels) > 0:
		return append(b, o.classes[o.labels[i]].json...)
	case len(o.strings) > 0:
		return appendString(b, o.strings[i])
	}
	d := datatypes[o.datatype]
	v := d.read(o.data[i*d.size:])
	if v.kind == kindFloat {
		return appendFloat(b, v.float, v.bits)
	}
	return append(b, v.String()...)
}

// decodeStrings decodes the length-prefixed strings of a BYTES tensor.
func decodeStrings(data []byte) []string {
	var list []string
	for len(data) >= 4 {
		n := 4 + int(binary.LittleEndian.Uint32(data))
		list, data = append(list, string(data[4:n])), data[n:]
	}
	return list
}

// appendString appends a JSON string, escaped as by encoding/json.
func appendString(b []byte, word string) []byte {
	isPlain := true
	for i := range len(word) {
		c := word[i]
		isPlain = isPlain && c >= ' ' && c < 0x7f && c != '"' && c != '\\' && c != '<' && c != '>' && c != '&'
	}
	if isPlain {
		return append(append(append(b, '"'), word...), '"')
	}
	content, err := json.Marshal(word)
	if err != nil {
		panic(err) // a string always marshals
	}
	return append(b, content...)
}

// appendFloat appends a number, formatted as by encoding/json.
func appendFloat(b []byte, x float64, bits int) []byte {
	magnitude := math.Abs(x)
	var needsExponent bool
	switch bits {
	case 32:
		needsExponent = float32(magnitude) < 1e-6 || float32(magnitude) >= 1e21
	case 64:
		needsExponent = magnitude < 1e-6 || magnitude >= 1e21
	}
	format := byte('f')
	if magnitude != 0 && needsExponent {
		format = 'e'
	}
	b = strconv.AppendFloat(b, x, format, -1, bits)
	if n := len(b); format == 'e' && n >= 4 && b[n-4] == 'e' && b[n-3] == '-' && b[n-2] == '0' {
		b[n-2] = b[n-1] // e-09 becomes e-9.
		b = b[:n-1]
	}
	return b
}
