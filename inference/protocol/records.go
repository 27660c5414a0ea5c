package protocol

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/internal/text/textfile"
)

// The body of a plain JSON request is a record, a list of records, or an envelope with a list and options (Y9):
//
//	{"records": […], "id": "…", "context": {…}, "parameters": {…}}

const memberRecords = "records"

var envelopeMembers = []string{memberRecords, "id", "context", "parameters"}

// maxIgnoredFields bounds the unknown fields of a record that are searched for a misspelling.
const maxIgnoredFields = 100

// isEnvelope reports whether the next value is an object whose member "records" is a list of objects. A record with such
// a column must therefore be sent in a list. An empty list counts if mayBeEmpty is set. It consumes nothing.
func (r *reader) isEnvelope(mayBeEmpty bool) (found bool) {
	if !bytes.Contains(r.text, []byte(`"`+memberRecords+`"`)) {
		return false
	}
	start := r.pos
	_ = r.object(func(name []byte) error { // The caller finds any syntax error when it parses the value.
		if string(name) != memberRecords || r.peek() != '[' {
			return r.skip()
		}
		r.pos++
		found = (r.peek() == '{' && !r.isBase64()) || (r.peek() == ']' && mayBeEmpty)
		return errStopScan
	})
	r.pos = start
	return found
}

// decodeRecords reads a plain JSON request.
func (q *Query) decodeRecords(body []byte) (err error) {
	r := &q.reader
	r.text, r.pos, r.depth = textfile.TrimMark(body), 0, 0
	q.options.format = asResults
	records := recordReader{Query: q}
	switch next := r.peek(); {
	case next == '[':
		err = r.list(records.read)
	case next == '{' && r.isEnvelope(q.model.groups[memberRecords] == nil):
		err = records.readEnvelope()
	case next == '{':
		err = records.read()
	default:
		err = Errorf(codeBadRequest, "the body must be a JSON object with a value for each field, or a list of such objects")
	}
	if err = cmp.Or(err, r.end()); err != nil {
		return err
	}
	if records.count == 0 {
		return Errorf(codeBadRequest, "the list of records is empty; send at least one")
	}
	q.contextRecords = records.count
	for _, t := range q.inputs {
		if t.isImported && len(t.shape) > 0 {
			t.shape[0] = int64(t.count)
		}
	}
	return nil
}

// recordReader reads the records of one plain JSON request into a Query.
type recordReader struct {
	*Query
	count int // records begun
	// byName has the tensors of the first record's fields. It is built when a second record needs it.
	byName map[string]*inputTensor
}

func (rr *recordReader) readEnvelope() error {
	r, context := &rr.reader, -1
	err := r.object(func(name []byte) (err error) {
		switch member := string(name); {
		case !slices.Contains(envelopeMembers, member):
			return Errorf(codeBadRequest, "unknown member %.40q beside \"records\"%s", member, humanize.Suggest(member, envelopeMembers))
		case r.skipNull():
		case member == memberRecords:
			err = r.list(rr.read)
		case member == "id":
			rr.options.id, err = r.stringField("id")
		case member == "parameters":
			err = r.fields("parameters", rr.readParameter)
		case r.peek() != '{':
			err = r.mustBe("context", "an object")
		default:
			context = r.pos
			err = r.skip()
		}
		return err
	})
	if err != nil || context < 0 {
		return err
	}
	if err := rr.readContext(context, rr.count); err != nil {
		return Errorf(codeBadRequest, "context: %v", err)
	}
	return nil
}

// read reads the next record. The first record determines the fields, and all later records must have the same fields.
func (rr *recordReader) read() error {
	r := &rr.reader
	rr.count++
	if r.peek() != '{' {
		return r.mustBe(fmt.Sprintf("record %d", rr.count), "an object with a value for each field")
	}
	if rr.count == 2 {
		rr.byName = make(map[string]*inputTensor, len(rr.inputs))
		for _, t := range rr.inputs {
			rr.byName[t.name] = t
		}
	}
	start := r.pos
	if rr.count == 1 {
		rr.firstRecord = start
	}
	if err := r.object(rr.readField); err != nil {
		return err
	}
	for _, t := range rr.inputs {
		if t.count < rr.count {
			return rr.errMissingField(rr.count, start, t.group)
		}
	}
	return nil
}

func (rr *recordReader) readField(name []byte) (err error) {
	r, t := &rr.reader, rr.byName[string(name)]
	if t == nil {
		width := int64(1)
		if r.peek() == '[' {
			width = 2
		}
		g := rr.model.find(string(name), width)
		switch {
		case g == nil && rr.count == 1:
			rr.noteUnknownInput(string(name), r.peekSeveral())
			fallthrough
		case g == nil:
			return r.skip()
		case rr.count > 1:
			return rr.errMissingField(1, rr.firstRecord, g)
		}
		if t, err = rr.addInput(g); err != nil {
			return Errorf(codeBadRequest, "record 1: %v", err)
		}
	}
	if t.count == rr.count {
		return fieldError(rr.count, t.name, "the field appears twice")
	}
	if err = rr.readRecord(t); err == nil {
		return nil
	}
	problem := err.Error()
	if invalid := (*StatusError)(nil); errors.As(err, &invalid) {
		problem = cmp.Or(invalid.problem, problem)
	}
	return fieldError(rr.count, t.name, problem)
}

// fieldError returns the error for a field of a record. Records count from 1.
func fieldError(record int, field, problem string) error {
	return Errorf(codeBadRequest, "record %d, field %q: %s", record, field, problem)
}

// problemOf rephrases the model's error about a value so that it suits a client, who cannot change the model's
// definition.
func problemOf(err error) string {
	if order := (*datetime.OrderError)(nil); errors.As(err, &order) {
		return fmt.Sprintf("%.40q is not in a date format that the model reads; send ISO 8601, such as 2024-12-31 or 2024-12-31T15:04:00Z", order.Text)
	}
	return err.Error()
}

// holdsField reports whether the next value is an object with the given member, or a list that begins with one. The
// reader is a copy, so it consumes nothing.
func holdsField(r reader, field string) (found bool) {
	if r.peek() == '[' {
		r.pos++
	}
	if r.peek() == '{' {
		_ = r.object(func(name []byte) error { // The record has been parsed before.
			found = found || string(name) == field
			return r.skip()
		})
	}
	return found
}

// errWrapped returns the error for a record whose fields are nested inside the member that wrapper names.
func errWrapped(record int, wrapper string, isList bool) error {
	advice := "move them to the top level of the record"
	if isList {
		advice = `send that list as the whole body, or under "records"`
	} else if wrapper == memberRecords {
		advice = `make it a list, as in {"records": [{…}]}, or send the record as the whole body`
	}
	return Errorf(codeBadRequest, "record %d: the fields are nested in %.64q; %s", record, wrapper, advice)
}

// errMissingField returns the error for a missing field in the record that starts at offset.
func (q *Query) errMissingField(record, offset int, g *group) error {
	var ignored []string
	var wrapped error
	r := reader{text: q.reader.text, pos: offset}
	_ = r.object(func(name []byte) error { // The record has been parsed before.
		if q.model.groups[string(name)] == nil && len(ignored) < maxIgnoredFields {
			ignored = append(ignored, string(name))
			wrapper := ignored[len(ignored)-1]
			if holdsField(r, g.name) {
				wrapped = errWrapped(record, wrapper, r.peek() == '[')
			}
		}
		return r.skip()
	})
	if wrapped != nil {
		return wrapped
	}
	advice := "every record needs all of the model's fields"
	switch similar := humanize.Closest(g.name, ignored); {
	case similar != "":
		advice = fmt.Sprintf("the record has %.64q, which the model does not read", similar)
	case slices.Contains(ignored, "instances"):
		advice = `send the list of "instances" as the whole body`
	case slices.Contains(ignored, "inputs"):
		advice = "send tensors to /v2/models/NAME/infer"
	case g.columns[0].Optional:
		advice = "send null if it has no value"
	}
	return fieldError(record, g.name, "the field is missing; "+advice)
}

// keyInRecords is keyInJSON for a plain JSON request.
func keyInRecords(body []byte, input string) *value {
	s := &keyScanner{input: input}
	body = textfile.TrimMark(body)
	s.text = body
	readFirst := func() (err error) {
		if s.peek() == '{' {
			s.found, err = s.member()
		}
		return cmp.Or(err, errStopScan)
	}
	switch next := s.peek(); {
	case next == '[':
		_ = s.list(readFirst) // A malformed request is rejected later, whatever its key.
	case next == '{' && s.isEnvelope(false):
		return keyInJSON(body, -1, input, memberRecords)
	default:
		_ = readFirst() // as above
	}
	return s.found
}
