package protocol

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/weir-ml/weir/model"
)

// An input with one record is broadcast to all records of its request (Y7). It is decoded once and then repeated, so
// that everything after decoding sees complete records.

// countRecords returns the number of records in the request. It checks that each input has either that many records or a
// single record.
func (q *Query) countRecords() (int, error) {
	var first *inputTensor
	for _, t := range q.inputs {
		switch {
		case t.count == 1:
		case first == nil:
			first = t
		case t.count != first.count:
			return 0, Errorf(codeBadRequest, "input %q has %d records, but %q has %d", t.name, t.count, first.name, first.count)
		}
	}
	if first != nil {
		return first.count, nil
	}
	return q.contextRecords, nil
}

// broadcast repeats the inputs that have one record. The repeated values count toward maxBytes, so that a small request
// cannot take more memory than a large one.
func (q *Query) broadcast(maxBytes int) error {
	count := q.Records.Count
	q.Records.Shared = q.Records.Shared[:0]
	if count == 1 {
		return nil
	}
	for _, t := range q.inputs {
		if t.count == count {
			continue
		}
		size := 4*len(t.numbers) + len(t.raw)
		for _, s := range t.spans {
			size += 4 + s.end - s.start
		}
		q.repeatedBytes += size * count
		if q.repeatedBytes > maxBytes {
			return Errorf(codeTooLarge, "input %q: repeated for %d records, it exceeds the limit of %d bytes per request; send fewer records",
				t.name, count, maxBytes)
		}
		t.count, t.numbers, t.spans, t.raw = count, repeat(t.numbers, count), repeat(t.spans, count), bytes.Repeat(t.raw, count)
		if len(t.shape) > 0 {
			t.shape[0] = int64(count)
		}
		if t.isString && count > 0 {
			q.Records.Shared = append(q.Records.Shared, t.first-q.model.signature.Numbers)
		}
	}
	return nil
}

// RepeatedBytes returns the size of the values that broadcasting added to the request.
func (q *Query) RepeatedBytes() int { return q.repeatedBytes }

// repeat returns count copies of values. It reuses the buffer of values if that buffer is large enough.
func repeat[T any](values []T, count int) []T {
	n := len(values) * count
	for values = slices.Grow(values, max(n-len(values), 0)); len(values) < n; {
		values = append(values, values[:min(len(values), n-len(values))]...)
	}
	return values[:n]
}

// pick returns the given records of values, which has width values per record.
func pick[T any](values []T, width int, records []int) []T {
	picked := make([]T, 0, width*len(records))
	for _, i := range records {
		picked = append(picked, values[i*width:][:width]...)
	}
	return picked
}

// pick returns the given records of a tensor with count records. A tensor without an entry per record is unchanged.
func (t Tensor) pick(count int, records []int) Tensor {
	if len(t.Shape) == 0 || t.Shape[0] != int64(count) || count == 0 {
		return t
	}
	picked := Tensor{Datatype: t.Datatype, Shape: append([]int64{int64(len(records))}, t.Shape[1:]...)}
	if t.Datatype != model.DatatypeText {
		picked.Data = pick(t.Data, len(t.Data)/count, records)
		return picked
	}
	values := decodeStrings(t.Data)
	for _, text := range pick(values, len(values)/count, records) {
		picked.Data = append(binary.LittleEndian.AppendUint32(picked.Data, uint32(len(text))), text...)
	}
	return picked
}

// Spread returns the values of a request's column for its count decoded records, given Query.Origins. A single value
// is broadcast. The values are empty if the column does not fit the request.
func Spread(column []string, origins Origins, count int) []string {
	switch {
	case len(column) == 1:
		return slices.Repeat(column, count)
	case origins.Records != nil && len(column) == origins.Count:
		return pick(column, 1, origins.Records)
	case origins.Records == nil && len(column) == count:
		return column
	}
	return make([]string, count)
}

// readContext reads the context object at offset. The object's members apply to all of the request's rows.
func (q *Query) readContext(offset, rows int) error {
	r, end := &q.reader, q.reader.pos
	defer func() { r.pos = end }()
	r.pos, q.contextRecords = offset, rows
	rowsOverride := q.options.format == asRows || q.options.format == asResults
	byName := make(map[string]*inputTensor)
	return r.object(func(name []byte) error {
		if g := q.model.groups[string(name)]; rowsOverride && g != nil && !g.isSplit && q.supplied[g.first] {
			return r.skip() // The instances take precedence.
		}
		if byName[string(name)] != nil {
			return Errorf(codeBadRequest, "input %q appears twice", name)
		}
		return q.readMember(byName, name)
	})
}
