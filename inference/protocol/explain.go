package protocol

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"math"
	"slices"
)

const (
	// parameterExplain is the request parameter that asks for an explanation.
	parameterExplain = "explain"

	// ContributionsOutput and BiasOutput are the outputs of an explanation.
	ContributionsOutput = "contributions"
	BiasOutput          = "bias"
)

// Explanation holds the SHAP values of a Query's records.
type Explanation struct {
	Columns []string
	// Classes names the class of each raw score: the second of two classes, or all of them. It is empty for regression.
	Classes []string
	// Values has, for each record and raw score, the contribution of each column followed by the bias.
	Values []float64
}

// Explains reports whether the client asked for an explanation.
func (q *Query) Explains() bool { return q.options.explain }

// MayExplain reports whether a request mentions the parameter that asks for an explanation. It does not parse the body,
// so it serves to estimate the cost of a request before it is decoded.
func MayExplain(r *Request, maxBytes int) bool {
	body, err := r.decompressedBody(maxBytes)
	if r.Protocol == GRPC {
		return err == nil && bytes.Contains(body, []byte("\x0a\x07"+parameterExplain)) // the key of a map entry
	}
	return err == nil && bytes.Contains(body, []byte(`"`+parameterExplain+`"`))
}

// appendExplanation appends the outputs of an explanation. They have a dimension for the class only if the model has
// several raw scores.
func (q *Query) appendExplanation(outputs []output, e *Explanation) ([]output, error) {
	shape := []int64{int64(q.Records.Count)}
	if len(e.Classes) > 1 {
		shape = append(shape, int64(len(e.Classes)))
	}
	binaryData := q.options.binary
	contributions := output{name: ContributionsOutput, datatype: "FP64", binary: binaryData, shape: append(slices.Clip(shape), int64(len(e.Columns)))}
	bias := output{name: BiasOutput, datatype: "FP64", binary: binaryData, shape: shape}
	for i, x := range e.Values {
		o := &contributions
		if i%(len(e.Columns)+1) == len(e.Columns) {
			o = &bias
		}
		o.data = binary.LittleEndian.AppendUint64(o.data, math.Float64bits(x))
	}
	for _, o := range []*output{&contributions, &bias} {
		if record, found := o.firstNonFinite(); found {
			return nil, Errorf(codeBadRequest, "record %d: the explanation has values that are not finite", record+1)
		}
	}
	return append(outputs, contributions, bias), nil
}

// nameList is a response parameter with a list of names. It is JSON in a string, because parameters are scalars.
type nameList struct{ name, json string }

// nameLists returns the response parameters that list names. They label the output values that the version's metadata
// does not name, and list the request's unused parameters.
func (q *Query) nameLists(result *Result) (lists []nameList) {
	add := func(name string, names []string) {
		content, _ := json.Marshal(names) // Strings always marshal.
		lists = append(lists, nameList{name, string(content)})
	}
	if q.model.classOrder != nil || q.model.signature.Decision != nil { // The label need not be the most probable class.
		add("classes", q.model.public.Classes)
	}
	if len(q.options.unused) > 0 {
		add(parameterUnused, q.options.unused)
	}
	e := result.Explanation
	if q.options.explain {
		add("explained_columns", e.Columns)
		if len(e.Classes) > 0 {
			add("explained_classes", e.Classes)
		}
	}
	return lists
}
