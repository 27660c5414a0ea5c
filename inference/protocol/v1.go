package protocol

import "slices"

// The V1 protocol of KServe and TensorFlow Serving has no datatypes or shapes. Records are sent as rows, {"instances":
// […]}, or as columns, {"inputs": {…}}, and the response uses the same format. A row is an object, a list in the order
// of the model's inputs, or a bare value if the model has one input.

// decodeV1 reads a V1 predict request.
func (q *Query) decodeV1(body []byte) error {
	r := &q.reader
	r.text, r.pos, r.depth = body, 0, 0
	if r.peek() != '{' {
		return r.mustBe("the body", "an object")
	}
	found, context, rows := false, -1, 0
	err := r.object(func(name []byte) error {
		switch string(name) {
		case "instances":
			found = true
			if r.peek() != '[' {
				return r.mustBe("instances", "a list of records")
			}
			q.options.format = asRows
			return q.readRows(&rows)
		case "context":
			if r.peek() == '{' {
				context = r.pos
			}
		case "inputs":
			found, q.options.format = true, asColumns
			switch r.peek() {
			case '[':
				return q.readRows(&rows)
			case '{':
				return r.object(q.readColumn)
			}
			return r.mustBe("inputs", "an object with a list of values for each input")
		}
		return q.readV1Option(name)
	})
	if err == nil {
		err = r.end()
	}
	if err == nil && !found {
		err = errPlainRecord
	}
	if err == nil && context >= 0 && q.options.format == asRows {
		err = q.readContext(context, rows)
	}
	for _, t := range q.inputs {
		if t.isImported && len(t.shape) > 0 {
			t.shape[0] = int64(t.count)
		}
	}
	return err
}

// readV1Option reads the members that Weir accepts in V1 requests as in V2 requests, and skips all others.
func (q *Query) readV1Option(name []byte) (err error) {
	r := &q.reader
	switch next := r.peek(); {
	case string(name) == "id" && next == '"':
		q.options.id, err = r.stringField("id")
		return err
	case string(name) == "parameters" && next == '{':
		return r.fields("parameters", q.readParameter)
	}
	q.options.noteUnused(string(name))
	return r.skip()
}

// readColumn reads one input's values for all records.
func (q *Query) readColumn(name []byte) error {
	r := &q.reader
	g := q.model.find(string(name), r.peekWidth())
	if g == nil {
		q.noteUnknownInput(string(name), r.peekSeveral())
		return r.skip()
	}
	if r.peek() != '[' {
		return r.mustBe("input "+g.name, "a list with a value for each record")
	}
	t, err := q.addInput(g)
	if err != nil {
		return err
	}
	return r.list(func() error { return q.readRecord(t) })
}

// peekSeveral reports whether a list of more than one value is next. It consumes nothing.
func (r *reader) peekSeveral() bool {
	start, depth, n := r.pos, r.depth, 0
	defer func() { r.pos, r.depth = start, depth }()
	if r.peek() == '[' {
		_ = r.list(func() error { n++; return r.skip() }) // The caller reads the value again.
	}
	return n > 1
}

// peekWidth returns 2 if a list of lists is next, and otherwise 1. It consumes nothing.
func (r *reader) peekWidth() int64 {
	start := r.pos
	defer func() { r.pos = start }()
	if r.peek() == '[' {
		r.pos++
		if r.peek() == '[' {
			return 2
		}
	}
	return 1
}

// decodeExamples reads a classify or regress request: {"examples": […], "context": {…}}, where the context has the
// values that all examples share.
func (q *Query) decodeExamples(body []byte) error {
	r, examples, context := &q.reader, -1, -1
	r.text, r.pos, r.depth = body, 0, 0
	if m := q.model; !m.byName && (m.isImported || m.signature.Labels != nil || (len(m.classes) > 0) != (q.options.format == asClasses)) {
		return Errorf(codeBadRequest, "this method does not match the model; use :predict, or :classify for a classifier and :regress for a regression model")
	}
	err := r.object(func(name []byte) error {
		next := r.peek()
		switch {
		case string(name) == "examples" && next == '[':
			examples = r.pos
		case string(name) == "context" && next == '{':
			context = r.pos
		}
		return q.readV1Option(name)
	})
	if err == nil {
		err = r.end()
	}
	if err != nil {
		return err
	}
	if q.options.explain {
		return Errorf(codeBadRequest, "this method cannot return an explanation; use :predict")
	}
	if examples < 0 {
		return Errorf(codeBadRequest, `the request needs "examples", a list of objects`)
	}
	r.pos = examples
	rows := 0
	if err := q.readRows(&rows); err != nil || context < 0 {
		return err
	}
	return q.readContext(context, rows)
}

// readRows reads a list of records, and sets *count to their number.
func (q *Query) readRows(count *int) error {
	r, rows := &q.reader, 0
	defer func() { *count = rows }()
	byName := make(map[string]*inputTensor) // nil for names that the model lacks
	var inOrder []*inputTensor
	return r.list(func() (err error) {
		rows++
		if r.peek() == '{' && !r.isBase64() {
			err = r.object(func(name []byte) error { return q.readMember(byName, name) })
		} else {
			if inOrder == nil {
				if inOrder, err = q.addPositionalInputs(); err != nil {
					return err
				}
			}
			err = q.readRow(inOrder, rows)
		}
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(q.inputs, func(t *inputTensor) bool { return t.count != rows }); i >= 0 {
			return Errorf(codeBadRequest, "invalid request: every record must have %q exactly once; use null for a missing value", q.inputs[i].name)
		}
		return nil
	})
}

// readMember reads one member of a record. byName caches the tensors by name.
func (q *Query) readMember(byName map[string]*inputTensor, name []byte) (err error) {
	r := &q.reader
	t, isKnown := byName[string(name)]
	if !isKnown {
		width := int64(1)
		if r.peek() == '[' {
			width = 2
		}
		if g := q.model.find(string(name), width); g != nil {
			if t, err = q.addInput(g); err != nil {
				return err
			}
		} else {
			q.noteUnknownInput(string(name), r.peekSeveral())
		}
		byName[string(name)] = t
	}
	switch {
	case t != nil:
		return q.readRecord(t)
	case string(name) == "datatype":
		return Errorf(codeBadRequest, "this is a V2 protocol request, with datatypes and shapes; send it to /v2/models/NAME/infer")
	}
	return r.skip()
}

// addPositionalInputs returns buffers for all inputs: one for the numeric features, followed by one for each other
// input, which is nil if that input is dropped.
func (q *Query) addPositionalInputs() (all []*inputTensor, err error) {
	m := q.model
	if m.byName {
		return nil, Errorf(codeBadRequest, "the records have no column names")
	}
	if m.packed != nil {
		t, err := q.addInput(m.packed)
		if err != nil {
			return nil, err
		}
		all = append(all, t)
	}
	for _, p := range m.public.Inputs[m.public.Numbers:] {
		if m.dropped[p.Name] {
			all = append(all, nil)
			continue
		}
		t, err := q.addInput(m.groups[p.Name])
		if err != nil {
			return nil, err
		}
		all = append(all, t)
	}
	return all, nil
}

// readRow reads a record whose values are positional.
func (q *Query) readRow(inOrder []*inputTensor, row int) error {
	r, n, want := &q.reader, 0, len(q.model.public.Inputs)
	if want == 1 || len(inOrder) == 1 {
		return q.readRecord(inOrder[0])
	}
	if r.peek() != '[' {
		return r.mustBe("each instance", "a list or an object")
	}
	numbers := q.model.public.Numbers
	err := r.list(func() error {
		n++
		switch {
		case n > want, n > numbers && inOrder[len(inOrder)-want+n-1] == nil:
			return r.skip()
		case n > numbers:
			return q.readRecord(inOrder[len(inOrder)-want+n-1])
		case n == numbers:
			inOrder[0].count++
		}
		return q.readValue(inOrder[0], (row-1)*numbers+n-1)
	})
	if err == nil && n != want {
		err = Errorf(codeBadRequest, "invalid request: record %d has %d values, but the model expects %s", row, n, q.model.describeInputs())
	}
	return err
}
