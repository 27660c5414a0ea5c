package protocol

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
)

// Query is a decoded prediction request. The next Decode into it reuses its buffers, so only its strings may be
// retained.
type Query struct {
	// Records is the input for a model that Weir trained.
	Records model.Records
	// Tensors is the input for an imported model, in the order of its inputs.
	Tensors []Tensor

	model   *Model
	options responseOptions
	reader  reader
	// inputs has the request's tensors in order. Elements beyond its length are kept for reuse.
	inputs   []*inputTensor
	supplied []bool // for each model input, whether the request has supplied it
	// unknownInputs are the tensors that match no model input.
	unknownInputs []tensorHead
	stringData    []byte // all string values, concatenated
	// contextRecords is the request's number of records if every input holds a single record. It differs from 1 only if
	// the request has a context.
	contextRecords int
	repeatedBytes  int
	// firstRecord is the offset of the first record in a plain JSON request.
	firstRecord int
}

// inputTensor holds the decoded values of one request tensor.
type inputTensor struct {
	*group
	count   int     // number of records
	shape   []int64 // as declared in the request
	numbers []float32
	spans   []span // ranges of Query.stringData
	raw     []byte // for an imported model
	coding  string // codingJSON, codingBase64 or empty
	// split has a tensor for each column of a split group, or nil for a dropped input. They receive the values in turn;
	// numValues counts them.
	split     []*inputTensor
	numValues int
}

type span struct{ start, end int }

// start resets the query for a request to m.
func (q *Query) start(m *Model) {
	q.model = m
	q.inputs = q.inputs[:0]
	q.stringData = q.stringData[:0]
	q.Tensors = q.Tensors[:0]
	q.unknownInputs = q.unknownInputs[:0]
	q.contextRecords = 1
	q.repeatedBytes = 0
	q.supplied = sparse.Resize(q.supplied, len(m.signature.Inputs))
	clear(q.supplied)
	q.options = responseOptions{outputs: q.options.outputs[:0]}
}

// Reset drops the references to the model and the request, and keeps the buffers for reuse.
func (q *Query) Reset() {
	q.model, q.reader.text, q.reader.interned = nil, nil, nil
	clear(q.Tensors)
	for _, t := range q.inputs {
		t.group, t.raw, t.split = nil, nil, nil
	}
}

// addInput marks the group's inputs as supplied and returns an empty buffer for their values.
func (q *Query) addInput(g *group) (*inputTensor, error) {
	for i := range g.columns {
		index := g.first + i
		if q.model.dropped[g.columns[i].Name] {
			continue
		}
		if g.isSplit {
			index = q.model.groups[g.columns[i].Name].first
		}
		if q.supplied[index] {
			return nil, Errorf(codeBadRequest, "input %q appears twice", g.columns[i].Name)
		}
		q.supplied[index] = true
	}
	n := len(q.inputs)
	if n == cap(q.inputs) || q.inputs[:n+1][n] == nil {
		q.inputs = append(q.inputs, new(inputTensor))
	} else {
		q.inputs = q.inputs[:n+1]
	}
	t := q.inputs[n]
	t.group = g
	t.count = 0
	t.shape = t.shape[:0]
	t.numbers = t.numbers[:0]
	t.spans = t.spans[:0]
	t.raw = nil
	t.coding, t.split, t.numValues = "", nil, 0
	if g.isSplit {
		t.split = make([]*inputTensor, len(g.columns))
		for i, p := range g.columns {
			if !q.model.dropped[p.Name] {
				t.split[i] = &inputTensor{group: q.model.groups[p.Name]}
			}
		}
	}
	return t, nil
}

// Values of a tensor's content_type parameter that specify how its strings are encoded. MLServer's data frame codec
// encodes each value of an object column as JSON.
const (
	codingJSON   = "pd_json"
	codingBase64 = "base64"
)

// decode unwraps a string that is encoded as base64 or JSON.
func (t *inputTensor) decode(v *value) (*value, error) {
	if t.coding == codingBase64 {
		content, err := base64.StdEncoding.DecodeString(string(v.text))
		if err != nil {
			return nil, fmt.Errorf("%s is not valid base64", v.String())
		}
		return &value{kind: kindString, text: content}, nil
	}
	r := &reader{text: v.text}
	inner, err := r.value()
	if err != nil || (inner.kind != kindNested && r.end() != nil) {
		return nil, fmt.Errorf("%s is not valid JSON", v.String())
	}
	return &inner, nil
}

// add converts a value to the input's type and appends it to t.
func (q *Query) add(t *inputTensor, v *value) (err error) {
	if t.coding != "" && v.kind == kindString {
		if v, err = t.decode(v); err != nil {
			return err
		}
	}
	if q.checksTypes() && t.split == nil {
		if err := q.checkType(t.types, v); err != nil {
			return err
		}
	}
	switch {
	case t.split != nil:
		t.numValues++
		if part := t.split[(t.numValues-1)%t.width]; part != nil {
			return q.add(part, v)
		}
	case t.isImported:
		if port := &t.columns[0]; v.kind == kindString && len(port.Shape) == 0 && port.Datatype != model.DatatypeText {
			v = v.asCell()
		}
		t.raw, err = v.appendRaw(t.raw, t.columns[0].Datatype)
	case t.isString:
		start := len(q.stringData)
		q.stringData, err = v.appendText(q.stringData, q.model.edition, t.isName)
		t.spans = append(t.spans, span{start, len(q.stringData)})
	default:
		var x float32
		x, err = v.number(&q.model.markers)
		t.numbers = append(t.numbers, x)
	}
	return err
}

// valueError returns the error for the invalid value at flat index i.
func (t *inputTensor) valueError(i int, err error) error {
	if t.isImported {
		return valueErrorf(err.Error(), "input %q, value %d", t.name, i+1)
	}
	if t.width == 1 {
		return valueErrorf(err.Error(), "input %q, record %d", t.name, i+1)
	}
	invalid := Errorf(codeBadRequest, "input %q, record %d, %s: %v", t.name, i/t.width+1, t.columns[i%t.width].Name, err)
	invalid.problem = fmt.Sprintf("%s: %v", t.columns[i%t.width].Name, err)
	return invalid
}

// readRaw decodes a binary tensor with the given number of elements.
func (q *Query) readRaw(t *inputTensor, datatype string, raw []byte, elements int) error {
	d := datatypes[datatype]
	if d.size == 0 {
		return q.readRawStrings(t, raw, elements)
	}
	if len(raw) != d.size*elements {
		return Errorf(codeBadRequest, "input %q has %d bytes, but its shape requires %d", t.name, len(raw), d.size*elements)
	}
	switch {
	case t.isImported && t.columns[0].Datatype == datatype:
		t.raw = raw
		return nil
	case datatype == model.DatatypeFloat && !t.isString && !t.isImported:
		t.numbers = sparse.Resize(t.numbers, elements)
		for i := range t.numbers {
			t.numbers[i] = math.Float32frombits(binary.LittleEndian.Uint32(raw[4*i:]))
		}
		return nil
	}
	for i := range elements {
		v := d.read(raw[i*d.size:])
		if err := q.add(t, &v); err != nil {
			return t.valueError(i, err)
		}
	}
	return nil
}

// readRawStrings decodes strings that each have a uint32 length prefix.
func (q *Query) readRawStrings(t *inputTensor, raw []byte, elements int) error {
	n := 0
	for ; len(raw) > 0; n++ {
		if len(raw) < 4 || uint64(binary.LittleEndian.Uint32(raw)) > uint64(len(raw)-4) {
			return Errorf(codeBadRequest, "input %q ends in the middle of a string", t.name)
		}
		end := 4 + int(binary.LittleEndian.Uint32(raw))
		v := value{kind: kindString, text: raw[4:end]}
		if err := q.add(t, &v); err != nil {
			return t.valueError(n, err)
		}
		raw = raw[end:]
	}
	if n != elements {
		return errCount(t.name, n, elements)
	}
	return nil
}

func errCount(name string, got, want int) error {
	return Errorf(codeBadRequest, "input %q has %d values, but its shape requires %d", name, got, want)
}

// finish checks that the inputs are complete and consistent, and assembles Records or Tensors.
func (q *Query) finish(maxBytes int) (err error) {
	if err := cmp.Or(q.checkUnused(), q.prepareTop()); err != nil {
		return err
	}
	if err := q.checkComplete(); err != nil {
		return err
	}
	if q.Records.Count, err = q.countRecords(); err != nil {
		return err
	}
	m := q.model
	if m.public != m.signature {
		q.replaceSplit()
	}
	if err := cmp.Or(q.checkSearch(), q.checkExclude(), q.broadcast(maxBytes)); err != nil {
		return err
	}
	if m.isImported {
		q.Tensors = sparse.Resize(q.Tensors, len(m.signature.Inputs))
		for _, t := range q.inputs {
			if t.width > 1 {
				t.splitColumns(q.Tensors)
				continue
			}
			q.Tensors[t.first] = Tensor{Datatype: t.columns[0].Datatype, Shape: t.adaptShape(t.shape), Data: t.raw}
		}
		return nil
	}
	q.joinNumbers()
	q.Records.Columns = sparse.Resize(q.Records.Columns, len(m.signature.Inputs)-m.signature.Numbers)
	values := string(q.stringData) // One immutable copy for all values, because models cache the strings that they see.
	for _, t := range q.inputs {
		if !t.isString {
			continue
		}
		column := sparse.Resize(q.Records.Columns[t.first-m.signature.Numbers], t.count)
		for i, s := range t.spans {
			column[i] = values[s.start:s.end]
		}
		q.Records.Columns[t.first-m.signature.Numbers] = column
	}
	return q.WrapError(m.predictor.CheckNumbers(q.Records.Features))
}

// joinNumbers interleaves the numeric tensors into row-major Records.Features.
func (q *Query) joinNumbers() {
	width, features := q.model.signature.Numbers, q.Records.Features
	for _, t := range q.inputs {
		switch {
		case t.isString:
		case t.width == width: // One tensor has all features, so swap buffers instead of copying.
			q.Records.Features, t.numbers = t.numbers, features
			return
		default:
			features = sparse.Resize(features, q.Records.Count*width)
			for record := range q.Records.Count {
				copy(features[record*width+t.first:], t.numbers[record*t.width:][:t.width])
			}
		}
	}
	q.Records.Features = features[:q.Records.Count*width]
}

// checkComplete returns an error if a model input is missing. That includes inputs whose values may be missing: unknown
// inputs are ignored, so a misspelled name would otherwise change the prediction silently.
func (q *Query) checkComplete() error {
	missing := slices.Index(q.supplied, false)
	if missing < 0 {
		return nil
	}
	m := q.model
	name, hint := m.signature.Inputs[missing].Name, ""
	if q.options.format == asResults {
		return q.errMissingField(1, q.firstRecord, m.groups[name])
	}
	if n := m.signature.Numbers; m.public == m.signature && missing == 0 && n > 1 && !slices.Contains(q.supplied[:n], true) {
		name = model.FeaturesInput
	} else if m.signature.Inputs[missing].Optional {
		hint = "; every input is required, so send null if it has no value"
	}
	if len(q.unknownInputs) > 0 {
		return Errorf(codeBadRequest, "input %q is missing, and %q is unknown; the model expects %s", name, q.unknownInputs[0].name, m.describeInputs())
	}
	return Errorf(codeBadRequest, "input %q is missing%s; the model expects %s", name, hint, m.describeInputs())
}

// WrapError converts a *model.RecordError to a client error that uses the request's input names. It returns other
// errors unchanged.
func (q *Query) WrapError(err error) error {
	if err == nil {
		return nil
	}
	recordErr := (*model.RecordError)(nil)
	if !errors.As(err, &recordErr) {
		return err
	}
	if recordErr.Column == "" {
		return Errorf(codeBadRequest, "record %d: %v", recordErr.Record+1, recordErr.Err)
	}
	if q.options.format == asResults {
		return fieldError(recordErr.Record+1, recordErr.Column, problemOf(recordErr.Err))
	}
	if !recordErr.IsNumber {
		return Errorf(codeBadRequest, "input %q, record %d: %v", recordErr.Column, recordErr.Record+1, recordErr.Err)
	}
	for _, t := range q.inputs {
		if !t.isString && t.width == 1 && t.name == recordErr.Column {
			return Errorf(codeBadRequest, "input %q, record %d: %v", recordErr.Column, recordErr.Record+1, recordErr.Err)
		}
	}
	if errors.Is(recordErr.Err, model.ErrInfinite) {
		return Errorf(codeBadRequest, "input %q, record %d: the value of %s is infinite", model.FeaturesInput, recordErr.Record+1, recordErr.Column)
	}
	if !errors.Is(recordErr.Err, model.ErrNoValue) {
		return Errorf(codeBadRequest, "input %q, record %d, column %s: %v", model.FeaturesInput, recordErr.Record+1, recordErr.Column, recordErr.Err)
	}
	return Errorf(codeBadRequest, "input %q, record %d: %s is missing, and the model has no value to impute; see the 'missing' setting of the split operator",
		model.FeaturesInput, recordErr.Record+1, recordErr.Column)
}
