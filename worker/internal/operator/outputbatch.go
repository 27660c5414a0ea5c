package operator

import "github.com/weir-ml/weir/model"

// outputBatch is what an evaluation needs of a batch on which the model has run. Each slice is empty, or has equally many values for
// each record. The first ones are those of model.Batch.
type outputBatch struct {
	Rows             int
	Labels           []int32
	Targets, Weights []float32
	Groups           []uint64
	// Categories is set only if one of them defines the groups. It has the first value of a list.
	Categories []uint32
	Outputs    []float32
	// Values counts the categorical values of each record, and Unknown those without an embedding row.
	Values, Unknown []uint32
}

// set makes o describe a batch, and reuses its memory. isUnknown marks the rows of b.Table that the model has never seen.
func (o *outputBatch) set(m *model.Model, b model.Batch, outputs []float32, isUnknown []bool) {
	*o = outputBatch{
		Rows: b.Rows, Labels: b.Labels, Targets: b.Targets, Weights: b.Weights, Groups: b.Groups,
		Outputs: append(o.Outputs[:0], outputs...), Values: o.Values[:0], Unknown: o.Unknown[:0],
	}
	// start returns the index in b.Categories of the first value of a list, of which each record has perRecord.
	start, perRecord := func(list int) int { return list }, len(b.Categories)/b.Rows
	if b.Bags != nil {
		start, perRecord = func(list int) int { return int(b.Bags[list] - b.Bags[0]) }, (len(b.Bags)-1)/b.Rows
	}
	if group, _ := m.RankedWithin(); group >= 0 {
		o.Categories = make([]uint32, b.Rows*perRecord)
		for list := group; list < len(o.Categories); list += perRecord {
			o.Categories[list] = b.Categories[start(list)]
		}
	}
	for record := 0; isUnknown != nil && record < b.Rows; record++ {
		values, unknown := b.Categories[start(record*perRecord):start((record+1)*perRecord)], uint32(0)
		for _, index := range values {
			if isUnknown[index] {
				unknown++
			}
		}
		o.Values, o.Unknown = append(o.Values, uint32(len(values))), append(o.Unknown, unknown)
	}
}

// appendRecord appends a record of another batch.
func (o *outputBatch) appendRecord(from *outputBatch, record int) {
	o.Rows++
	o.Labels = appendRecord(o.Labels, from.Labels, record, from.Rows)
	o.Targets = appendRecord(o.Targets, from.Targets, record, from.Rows)
	o.Weights = appendRecord(o.Weights, from.Weights, record, from.Rows)
	o.Groups = appendRecord(o.Groups, from.Groups, record, from.Rows)
	o.Categories = appendRecord(o.Categories, from.Categories, record, from.Rows)
	o.Outputs = appendRecord(o.Outputs, from.Outputs, record, from.Rows)
	o.Values = appendRecord(o.Values, from.Values, record, from.Rows)
	o.Unknown = appendRecord(o.Unknown, from.Unknown, record, from.Rows)
}

func appendRecord[T any](dst, src []T, record, rows int) []T {
	width := len(src) / rows
	return append(dst, src[record*width:][:width]...)
}

// addTo adds the records to an evaluation, which may overwrite o.Outputs. It returns them as a batch without the model's inputs.
func (o *outputBatch) addTo(e *model.Evaluation) model.Batch {
	for record, values := range o.Values {
		e.AddUnknown(int(o.Unknown[record]), int(values))
	}
	b := model.Batch{Rows: o.Rows, Labels: o.Labels, Targets: o.Targets, Weights: o.Weights, Groups: o.Groups, Categories: o.Categories}
	e.AddInferred(b, o.Outputs)
	return b
}
