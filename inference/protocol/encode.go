package protocol

import (
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/model"
)

// Response parameters. They identify the serving version and report unknown category values. During a rollout they also
// carry the feedback token, because many clients do not expose headers.
const (
	parameterDigest            = "digest"
	parameterCheckpoint        = "checkpoint"
	parameterPrediction        = "prediction"
	parameterUnknownShare      = "unknown_share"
	parameterUnknownCategories = "unknown_categories"
)

// Unknown counts a request's category values that have no embedding row, because they were absent or too rare in the
// training data.
type Unknown struct {
	Total      int   // all category values
	ByCategory []int // unknown values per category
	// Totals has the total number of values in each category. It is empty if each record has exactly one value per
	// category.
	Totals []int
}

// Count returns the number of unknown values.
func (u *Unknown) Count() (unknown int) {
	for _, n := range u.ByCategory {
		unknown += n
	}
	return unknown
}

// unknown returns the fraction of unknown values and the affected categories. It reports none for models of the first
// edition, whose responses must not change.
func (m *Model) unknown(u *Unknown) (share float64, categories string) {
	n := u.Count()
	if n == 0 || (!m.isImported && !m.edition.Has(encoding.EqualValues)) {
		return 0, ""
	}
	var names []string
	for i, n := range u.ByCategory {
		if n > 0 {
			names = append(names, m.categoryName(i))
		}
	}
	return float64(n) / float64(u.Total), strings.Join(names, ", ")
}

// categoryName returns the name of entry i of Unknown.ByCategory. An imported model has one entry for each string input.
func (m *Model) categoryName(i int) string {
	if !m.isImported {
		return m.predictor.Categories[i].String()
	}
	for _, p := range m.signature.Inputs {
		if p.Datatype != model.DatatypeText {
			continue
		}
		i--
		if i < 0 {
			return p.Name
		}
	}
	return ""
}

// encodeV2 returns a V2 response body and the length of its JSON part, or -1 if no binary tensors follow.
func (q *Query) encodeV2(r *Request, result *Result, outputs []output) (body []byte, jsonBytes int) {
	size := 256
	for i := range outputs {
		size += 128 + 12*outputs[i].length() + outputs[i].rawBytes()
	}
	b := append(make([]byte, 0, size), `{"model_name":`...)
	b = appendString(b, r.Deployment)
	b = append(strconv.AppendUint(append(b, `,"model_version":"`...), r.Version.GetVersion(), 10), '"')
	if q.options.id != "" {
		b = appendString(append(b, `,"id":`...), q.options.id)
	}
	b = q.appendParameters(b, r, result)
	b = append(b, `,"outputs":[`...)
	hasRaw := false
	for i := range outputs {
		o := &outputs[i]
		if i > 0 {
			b = append(b, ',')
		}
		b = appendString(append(b, `{"name":`...), o.name)
		b = append(append(append(b, `,"datatype":"`...), o.datatype...), `","shape":[`...)
		for i, n := range o.shape {
			if i > 0 {
				b = append(b, ',')
			}
			b = strconv.AppendInt(b, n, 10)
		}
		b = append(b, ']')
		if o.binary {
			hasRaw = true
			b = append(strconv.AppendInt(append(b, `,"parameters":{"binary_data_size":`...), int64(o.rawBytes()), 10), '}')
		} else {
			b = o.appendList(append(b, `,"data":`...))
		}
		b = append(b, '}')
	}
	b = append(b, ']', '}')
	if !hasRaw {
		return b, -1
	}
	jsonBytes = len(b)
	for i := range outputs {
		if outputs[i].binary {
			b = outputs[i].appendRaw(b)
		}
	}
	return b, jsonBytes
}

// appendParameters appends the response's parameters object, unless it would be empty.
func (q *Query) appendParameters(b []byte, r *Request, result *Result) []byte {
	start := len(b)
	add := func(name string) {
		separator := `,"parameters":{"`
		if len(b) > start {
			separator = `,"`
		}
		b = append(append(append(b, separator...), name...), `":`...)
	}
	if digest := r.Version.GetDigest(); digest != "" {
		add(parameterDigest)
		b = appendString(b, digest)
	}
	if point := r.Version.GetPoint(); point != "" {
		add(parameterCheckpoint)
		b = appendString(b, point)
	}
	if r.Prediction != "" {
		add(parameterPrediction)
		b = appendString(b, r.Prediction)
	}
	for _, list := range q.nameLists(result) {
		add(list.name)
		b = appendString(b, list.json)
	}
	if share, categories := q.model.unknown(&result.Unknown); share > 0 {
		add(parameterUnknownCategories)
		b = appendString(b, categories)
		add(parameterUnknownShare)
		b = appendFloat(b, share, 64)
	}
	if len(b) > start {
		b = append(b, '}')
	}
	return b
}
