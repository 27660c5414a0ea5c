package protocol

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/model"
)

// responseOptions holds the client's choices for the response.
type responseOptions struct {
	id      string
	format  responseFormat
	binary  bool // default for outputs that do not set binary_data
	explain bool
	top     Top
	origins Origins
	// unused lists the members and parameters that have no effect. misnamedItems and unusedList are unknown inputs that may
	// hold the candidates of a search.
	unused                    []string
	misnamedItems, unusedList string
	// outputs lists the requested outputs in order. Empty means all.
	outputs []outputRequest
}

// responseFormat is the encoding of a response.
type responseFormat uint8

const (
	asV2      responseFormat = iota // JSON, optionally followed by binary tensors
	asRows                          // V1 {"predictions": […]}
	asColumns                       // TensorFlow Serving's {"outputs": {…}}
	asClasses                       // TensorFlow Serving's {"results": […]}, with a list of classes per record
	asNumbers                       // the same with a number per record
	asResults                       // plain JSON with named results
	asTyped                         // gRPC with typed contents
	asRaw                           // gRPC with raw contents
)

// outputRequest holds the options for one output.
type outputRequest struct {
	name   string
	output int // index in Query.ports
	// isBinarySet is true if the client set binary for this output, overriding the default.
	binary, isBinarySet bool
	// classes is the number of top classes to return instead of the values, or 0 for the values.
	classes int
}

// ID returns the ID that the client gave the request, or "".
func (q *Query) ID() string { return q.options.id }

// readParameter reads a request parameter if it is common to all JSON protocols, and otherwise skips it.
func (q *Query) readParameter(name string) (err error) {
	if name == parameterExplain {
		q.options.explain, err = q.reader.boolField("parameter explain")
		return err
	}
	q.options.noteParameter(name)
	return q.options.top.read(&q.reader, name)
}

// readOutputRequest reads one element of the request's "outputs" list.
func (q *Query) readOutputRequest() error {
	r, w := &q.reader, outputRequest{}
	err := r.fields("each output", func(field string) (err error) {
		switch field {
		case "name":
			w.name, err = r.stringField("the name of an output")
		case "parameters":
			err = r.fields("the parameters of an output", func(field string) (err error) {
				switch field {
				case "binary_data":
					w.binary, err = r.boolField("parameter binary_data")
					w.isBinarySet = true
				case "classification":
					n, ok := r.nonNegativeInt()
					w.classes = int(min(n, math.MaxInt32))
					if !ok {
						err = r.mustBe("parameter classification", "a number of classes")
					}
				default:
					q.options.noteUnused(field)
					err = r.skip()
				}
				return err
			})
		default:
			err = r.skip()
		}
		return err
	})
	q.options.outputs = append(q.options.outputs, w)
	return err
}

// resolveOutput looks up and validates the i-th output that the client requested by name.
func (q *Query) resolveOutput(i int) error {
	all, w := q.ports(), &q.options.outputs[i]
	name := w.name
	w.output = slices.IndexFunc(all, func(p model.Port) bool { return p.Name == name })
	switch {
	case w.output < 0:
		names := make([]string, len(all))
		for i, p := range all {
			names[i] = strconv.Quote(p.Name)
		}
		return Errorf(codeBadRequest, "unknown output %q in the request; the model has %s", name, strings.Join(names, " and "))
	case slices.ContainsFunc(q.options.outputs[:i], func(other outputRequest) bool { return other.output == w.output }):
		return Errorf(codeBadRequest, "the request lists output %q twice", name)
	case w.classes > 0 && all[w.output].Datatype != model.DatatypeFloat:
		return Errorf(codeBadRequest, "output %q has no scores, so the 'classification' parameter cannot be used with it", name)
	}
	return nil
}

// resolveOutputs requests all outputs if the client named none, and resolves the encoding of each. The outputs depend
// on the parameters, which may come last in a request.
func (q *Query) resolveOutputs() error {
	w := &q.options
	for i := range w.outputs {
		if err := q.resolveOutput(i); err != nil {
			return err
		}
	}
	if len(w.outputs) == 0 {
		for i := range q.ports() {
			w.outputs = append(w.outputs, outputRequest{output: i})
		}
	}
	for i := range w.outputs {
		if !w.outputs[i].isBinarySet {
			w.outputs[i].binary = w.binary
		}
	}
	return nil
}
