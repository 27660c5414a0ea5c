package protocol

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/model"
)

// tensorHead holds the metadata of an input tensor.
type tensorHead struct {
	name, datatype string
	shape          []int64
	hasShape       bool
	coding         string // encoding of its strings; see inputTensor.decode
	size           int64  // binary_data_size, or -1
	dataPos        int    // offset of the data field in the JSON, or -1
}

func (h *tensorHead) isComplete() bool { return h.name != "" && h.datatype != "" && h.hasShape }

// binaryInput is a tensor whose values follow the JSON in binary form.
type binaryInput struct {
	tensor   *inputTensor // nil if the model has no such input
	head     tensorHead
	elements int
}

// errPlainRecord is the response to a record that is sent as the whole body.
var errPlainRecord = Errorf(codeBadRequest,
	`the request has neither "instances" nor "inputs"; to send plain JSON records, POST [RECORD, ...] to /v2/models/NAME/predict`)

// decodeV2 reads a V2 request: JSON, optionally followed by binary tensors.
func (q *Query) decodeV2(body []byte, jsonBytes int) error {
	var raw []byte
	if jsonBytes > len(body) {
		return Errorf(codeBadRequest, "%s is %d, but the body has %d bytes", headerLength, jsonBytes, len(body))
	}
	if jsonBytes >= 0 {
		body, raw = body[:jsonBytes], body[jsonBytes:]
	}
	r := &q.reader
	r.text, r.pos, r.depth, r.interned = body, 0, 0, q.model.interned
	if r.peek() == '[' && bytes.HasPrefix(bytes.TrimSpace(body[r.pos+1:]), []byte("{")) {
		return errPlainRecord
	}
	var binaryInputs []binaryInput
	hasInputs, isV1, isRecord := false, false, false
	err := r.fields("the body", func(field string) (err error) {
		switch field {
		case "id":
			q.options.id, err = r.stringField("id")
		case "parameters":
			err = r.fields("parameters", func(field string) (err error) {
				if field == "binary_data_output" {
					q.options.binary, err = r.boolField("parameter binary_data_output")
					return err
				}
				return q.readParameter(field)
			})
		case "inputs":
			hasInputs = true
			if r.peek() != '[' {
				return r.mustBe("inputs", `a list such as [{"name": "x", "shape": [1], "datatype": "FP32", "data": [3]}]`)
			}
			err = r.list(func() error {
				b, err := q.readTensor()
				if b != nil {
					binaryInputs = append(binaryInputs, *b)
				}
				return err
			})
		case "outputs":
			if r.peek() != '[' {
				return r.mustBe("outputs", `a list such as [{"name": "label"}]`)
			}
			err = r.list(q.readOutputRequest)
		default:
			isV1, isRecord = isV1 || field == "instances", true
			q.options.noteUnused(field)
			err = r.skip()
		}
		return err
	})
	if err == nil {
		err = r.end()
	}
	if err != nil {
		return err
	}
	if isV1 && !hasInputs {
		return Errorf(codeBadRequest, `this is a V1 protocol request, with "instances"; send it to /v1/models/NAME:predict`)
	}
	if isRecord && !hasInputs {
		return errPlainRecord
	}
	if sole := q.soleInput(); sole != nil && len(binaryInputs) == 0 {
		r.pos = sole.dataPos
		return q.readData(sole)
	} else if sole != nil {
		if binaryInputs[0].tensor, binaryInputs[0].elements, err = q.openInput(sole); err != nil {
			return err
		}
	}
	return q.readBinaryInputs(binaryInputs, raw)
}

// soleInput handles a request with a single tensor of unknown name, for a model that needs only one. It returns the
// tensor's head with the expected name, or nil in all other cases. This supports clients that do not know the input
// names.
func (q *Query) soleInput() *tensorHead {
	g := q.model.sole
	if g == nil || len(q.inputs) > 0 || len(q.unknownInputs) != 1 {
		return nil
	}
	h := q.unknownInputs[0]
	h.name = g.name
	return &h
}

// readTensor reads one input. It returns a binaryInput if the values follow the JSON.
func (q *Query) readTensor() (*binaryInput, error) {
	r := &q.reader
	h, isRead := tensorHead{size: -1, dataPos: -1}, false
	err := r.fields("each input", func(field string) (err error) {
		switch field {
		case "name":
			h.name, err = r.stringField("the name of an input")
		case "datatype":
			h.datatype, err = r.stringField("the datatype of an input")
		case "shape":
			h.shape, err = r.shape()
			h.hasShape = true
		case "parameters":
			if err = r.tensorParameters(&h); err == nil && h.coding != "" && isRead {
				err = Errorf(codeBadRequest, "input %q: parameters must come before data", h.name)
			}
		case "data":
			r.peek()
			h.dataPos = r.pos
			isRead = h.isComplete() && h.size < 0
			if isRead {
				return q.readData(&h)
			}
			err = r.skip()
		default:
			err = r.skip()
		}
		return err
	})
	switch {
	case err != nil:
		return nil, err
	case h.name == "":
		return nil, Errorf(codeBadRequest, "an input of the request has no name")
	case !h.hasShape:
		return nil, Errorf(codeBadRequest, "input %q has no shape", h.name)
	case h.dataPos >= 0 && h.size >= 0:
		return nil, Errorf(codeBadRequest, "input %q has both data and a binary_data_size", h.name)
	case h.size >= 0:
		t, elements, err := q.openInput(&h)
		return &binaryInput{t, h, elements}, err
	case h.dataPos < 0:
		return nil, Errorf(codeBadRequest, "input %q has no data", h.name)
	case !isRead: // The data came before the metadata, so read it again.
		end := r.pos
		r.pos = h.dataPos
		err = q.readData(&h)
		r.pos = end
	}
	return nil, err
}

// tensorParameters reads the parameters that specify how a tensor's values are encoded.
func (r *reader) tensorParameters(h *tensorHead) error {
	return r.fields("the parameters of an input", func(field string) (err error) {
		switch {
		case field == "binary_data_size":
			n, ok := r.nonNegativeInt()
			h.size = n
			if !ok {
				err = r.mustBe("parameter binary_data_size", "a number of bytes")
			}
		case field == "content_type" && r.peek() == '"':
			h.coding, err = r.stringField(field)
			if h.coding != codingJSON && h.coding != codingBase64 {
				h.coding = ""
			}
		default:
			err = r.skip()
		}
		return err
	})
}

// shape reads the dimensions of a tensor. The result is valid until the next call.
func (r *reader) shape() ([]int64, error) {
	const want = "a list of integers such as [1, 2]"
	if r.peek() != '[' {
		return nil, r.mustBe("the shape of an input", want)
	}
	start, shape := r.pos, r.dimensions[:0]
	err := r.list(func() error {
		n, ok := r.nonNegativeInt()
		if !ok {
			r.pos = start
			return r.mustBe("the shape of an input", want)
		}
		shape = append(shape, n)
		return nil
	})
	r.dimensions = shape
	return shape, err
}

// openInput matches a tensor to the model's inputs, checks its shape and returns a buffer for it. It returns nil for an
// unknown tensor, which is ignored, so that clients can send a table with extra columns.
func (q *Query) openInput(h *tensorHead) (t *inputTensor, elements int, err error) {
	if datatypes[h.datatype] == nil {
		return nil, 0, Errorf(codeBadRequest, "input %q: unknown datatype %q; use a protocol datatype such as FP32, INT64 or BYTES", h.name, h.datatype)
	}
	g := q.model.find(h.name, lastDimension(h.shape))
	if g == nil {
		q.noteUnknownInput(h.name, slices.ContainsFunc(h.shape, func(n int64) bool { return n > 1 }))
		q.unknownInputs = append(q.unknownInputs, *h)
		q.unknownInputs[len(q.unknownInputs)-1].shape = slices.Clone(h.shape)
		return nil, 0, nil
	}
	records, elements, err := g.check(h.shape)
	if err != nil {
		return nil, 0, err
	}
	if t, err = q.addInput(g); err == nil {
		t.count = records
		t.shape = append(t.shape, h.shape...)
		t.coding = h.coding
	}
	return t, elements, err
}

// readData reads a tensor's data field, which is either flat or nested according to its shape.
func (q *Query) readData(h *tensorHead) error {
	r := &q.reader
	t, elements, err := q.openInput(h)
	if err != nil {
		return err
	}
	if t == nil {
		return r.skip()
	}
	if r.peek() != '[' {
		return r.mustBe(fmt.Sprintf("the data of input %q", h.name), "a list")
	}
	if !t.isString && !t.isImported { // A value takes at least two bytes, which bounds the allocation if the declared shape is too large (Y4).
		t.numbers = slices.Grow(t.numbers, min(elements, (len(r.text)-r.pos)/2))
	}
	first := r.pos
	r.pos++
	isNested := r.peek() == '['
	r.pos = first
	if !isNested {
		n, err := q.readValues(t, 0)
		if err == nil && n != elements {
			err = errCount(h.name, n, elements)
		}
		return err
	}
	n := 0
	return q.readNested(t, h.shape, &n)
}

// readNested reads nested lists of the given shape. *n counts the values read so far.
func (q *Query) readNested(t *inputTensor, shape []int64, n *int) error {
	r, length := &q.reader, 0
	if r.peek() != '[' {
		return Errorf(codeBadRequest, "input %q: the nesting of its lists does not match shape %s", t.name, shapeText(t.shape))
	}
	var err error
	if len(shape) == 1 {
		length, err = q.readValues(t, *n)
		*n += length
	} else {
		err = r.list(func() error {
			length++
			return q.readNested(t, shape[1:], n)
		})
	}
	if err == nil && int64(length) != shape[0] {
		err = Errorf(codeBadRequest, "input %q has a list of %d values, but shape %s requires %d", t.name, length, shapeText(t.shape), shape[0])
	}
	return err
}

// readValues reads a flat list of values and returns its length. offset is the number of the tensor's values that
// precede it.
func (q *Query) readValues(t *inputTensor, offset int) (n int, err error) {
	r := &q.reader
	isNumber := !t.isString && !t.isImported
	r.pos++
	if r.peek() == ']' {
		r.pos++
		return 0, nil
	}
	for {
		if c := r.peek(); !isNumber || c == '"' {
			err = q.readValue(t, offset+n)
		} else if x, ok := r.float(); ok {
			t.numbers = append(t.numbers, x)
		} else {
			err = q.readValue(t, offset+n)
		}
		if err != nil {
			return n, err
		}
		n++
		switch r.peek() {
		case ',':
			r.pos++
		case ']':
			r.pos++
			return n, nil
		default:
			return n, r.syntaxError("a comma or ]")
		}
	}
}

// readValue reads a single value.
func (q *Query) readValue(t *inputTensor, i int) error {
	v, err := q.reader.value()
	if err != nil {
		return err
	}
	if v.kind == kindNested && t.takesJSON() {
		return t.valueError(i, errors.New("a tensor cannot hold lists or objects; send each record's value as a string of JSON"))
	}
	if t.columns[0].Kind == model.KindFile && t.coding == "" && v.kind == kindString { // JSON cannot hold binary data.
		content, err := base64.StdEncoding.AppendDecode(nil, v.text)
		if err != nil {
			return t.valueError(i, fmt.Errorf("%s is not valid base64; send the content of the file as base64, or as a binary tensor", &v))
		}
		v.text = content
	}
	if err := q.add(t, &v); err != nil {
		return t.valueError(i, err)
	}
	return nil
}

// readBinaryInputs reads the binary data after the JSON into its tensors.
func (q *Query) readBinaryInputs(binaryInputs []binaryInput, raw []byte) error {
	all := len(raw)
	if all > 0 && len(binaryInputs) == 0 {
		return Errorf(codeBadRequest, "%d bytes follow the JSON, but no input has a binary_data_size", all)
	}
	for i, b := range binaryInputs {
		if b.head.size > int64(len(raw)) || (i == len(binaryInputs)-1 && b.head.size != int64(len(raw))) {
			return Errorf(codeBadRequest, "input %q has binary_data_size %d, but %d bytes of binary data remain for it", b.head.name, b.head.size, len(raw))
		}
		if b.tensor != nil {
			if err := q.readRaw(b.tensor, b.head.datatype, raw[:b.head.size], b.elements); err != nil {
				return err
			}
		}
		raw = raw[b.head.size:]
	}
	return nil
}
