package protocol

import (
	"encoding/base64"
	"fmt"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// readRecord reads the next record's value for one input.
func (q *Query) readRecord(t *inputTensor) error {
	r, oldLen := &q.reader, t.count*t.width
	t.count++
	if t.takesJSON() {
		return q.readJSON(t)
	}
	if q.checksTypes() {
		if err := q.checkNesting(t); err != nil {
			return err
		}
	}
	isList := r.peek() == '['
	switch {
	case t.isImported && t.width == 1:
		return q.readImported(t)
	case r.peek() == '{' && t.isString:
		return q.readBase64(t)
	case isList && t.isString && t.columns[0].Kind == model.KindList:
		return q.readJoined(t)
	case !isList && t.width == 1:
		return q.readValue(t, oldLen)
	case !isList:
		return r.mustBe("each "+t.name, "a list of numbers")
	}
	n, err := q.readValues(t, oldLen)
	if err == nil && n != t.width {
		err = valueErrorf(fmt.Sprintf("got %d values, but the model expects %d", n, t.width), "input %q, record %d", t.name, t.count)
	}
	return err
}

// takesJSON reports whether the model receives the input as JSON text.
func (g *group) takesJSON() bool { return !g.isImported && g.columns[0].Kind == model.KindJSON }

// readJSON copies the text of the next value, whatever its shape. null is empty, as in a dataset.
func (q *Query) readJSON(t *inputTensor) error {
	r, start := &q.reader, len(q.stringData)
	if !r.skipNull() {
		first := r.pos
		if err := r.skip(); err != nil {
			return err
		}
		q.stringData = append(q.stringData, r.text[first:r.pos]...)
	}
	t.spans = append(t.spans, span{start, len(q.stringData)})
	return nil
}

// readJoined reads a list of strings and joins them with "|", as in a data file.
func (q *Query) readJoined(t *inputTensor) error {
	const separator = '|'
	r, start := &q.reader, len(q.stringData)
	isFirst, keepsLeadingGaps := true, q.model.edition.Has(edition.ListNotations)
	err := r.list(func() error {
		v, err := r.value()
		if err != nil {
			return err
		}
		if q.checksTypes() {
			if err := q.checkType(ListItemTypes, &v); err != nil {
				return t.valueError(t.count-1, err)
			}
		}
		if len(q.stringData) > start || (!isFirst && keepsLeadingGaps) {
			q.stringData = append(q.stringData, separator)
		}
		isFirst = false
		if q.stringData, err = v.appendText(q.stringData, q.model.edition, false); err != nil {
			return t.valueError(t.count-1, err)
		}
		return nil
	})
	t.spans = append(t.spans, span{start, len(q.stringData)})
	return err
}

// isBase64 reports whether the next object is a binary value, {"b64": "…"}. It consumes nothing.
func (r *reader) isBase64() bool {
	before := r.pos
	defer func() { r.pos = before }()
	r.pos++
	if r.peek() != '"' {
		return false
	}
	name, err := r.string()
	return err == nil && string(name) == "b64"
}

// readBase64 reads {"b64": "…"}, which is TensorFlow Serving's encoding of binary strings.
func (q *Query) readBase64(t *inputTensor) error {
	r := &q.reader
	if !r.isBase64() {
		return r.mustBe("each "+t.name, "a single value")
	}
	return r.object(func([]byte) error {
		word, err := r.stringField("b64")
		if err != nil {
			return err
		}
		content, err := base64.StdEncoding.DecodeString(word)
		if err != nil {
			return Errorf(codeBadRequest, "input %q, record %d: the value of b64 is not valid base64", t.name, t.count)
		}
		if err := q.add(t, &value{kind: kindString, text: content}); err != nil {
			return t.valueError(t.count-1, err)
		}
		return nil
	})
}

// readImported reads the next record's value for an input of an imported model. The first record determines the shape.
func (q *Query) readImported(t *inputTensor) error {
	r := &q.reader
	if t.count == 1 {
		shape, err := r.peekShape(len(t.columns[0].Shape) + 1)
		if err != nil {
			return err
		}
		t.shape = append(append(t.shape, 1), shape...)
		if _, _, err := t.check(t.shape); err != nil {
			return err
		}
	}
	n := 0
	if len(t.shape) == 1 && r.peek() == '{' {
		return q.readBase64(t)
	}
	if len(t.shape) == 1 {
		return q.readValue(t, t.count-1)
	}
	return q.readNested(t, t.shape[1:], &n)
}

// peekShape returns the lengths of the next nested lists, following first elements to at most depth levels. It consumes
// nothing.
func (r *reader) peekShape(depth int) (shape []int64, err error) {
	before := r.pos
	defer func() { r.pos = before }()
	for r.peek() == '[' && len(shape) < depth {
		start, n := r.pos, int64(0)
		if err := r.list(func() error { n++; return r.skip() }); err != nil {
			return nil, err
		}
		r.pos, shape = start+1, append(shape, n)
	}
	return shape, nil
}
