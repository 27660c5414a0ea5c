package protocol

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/model"
)

// Request parameters that ask for the best items instead of a prediction per record (Y8).
const (
	parameterTop     = "top"
	parameterExclude = "exclude"
	parameterBy      = "by"
	parameterScore   = "score"
)

const (
	// MaxTop is the largest value of the parameter top.
	MaxTop = 10_000
	// defaultBy is the column that names the candidates of a model without a catalog.
	defaultBy = "item"
)

// The outputs of a request with the parameter top. Each has one value per returned item.
const (
	NameOutput   = "name"
	ScoreOutput  = "score"
	RecordOutput = "record"
)

var topOutputs = []model.Port{
	{Name: NameOutput, Datatype: model.DatatypeText}, {Name: ScoreOutput, Datatype: model.DatatypeFloat}, {Name: RecordOutput, Datatype: "INT64"},
}

// Top holds the parameters of a request for the best items.
type Top struct {
	// Count is the number of items to return, or 0 if the request does not have the parameter.
	Count int
	// By is the column that names the items.
	By string
	// Score names the class or label to rank by. It is empty for the default.
	Score string
	// Exclude lists the names to omit. It has one list for all records or, for a search of the catalog, one list per
	// record.
	Exclude [][]string
	// SearchesCatalog is set if the request has no candidates. Each record is then a query, with an empty value for the
	// input that By names.
	SearchesCatalog bool
	// err is the error for the first invalid parameter. It is reported only if the request has the "top" parameter, since
	// clients may otherwise send arbitrary parameters.
	err error
}

// Item is an entry of the response to a request with the parameter top.
type Item struct {
	Name  string
	Score float32
	// Record is the index of a record in the request: the candidate, or the query that found the item.
	Record int
}

// Origins maps the records of a Query to the records of its request. The zero value is the identity.
type Origins struct {
	Records []int
	Count   int // records in the request
}

// Top returns the request's parameters for ranking.
func (q *Query) Top() *Top { return &q.options.top }

// Origins returns which records of the request KeepItems has kept.
func (q *Query) Origins() Origins { return q.options.origins }

// MayRank is like MayExplain, for the parameter top.
func MayRank(r *Request, maxBytes int) bool {
	body, err := r.decompressedBody(maxBytes)
	if r.Protocol == GRPC {
		return err == nil && bytes.Contains(body, []byte("\x0a\x03"+parameterTop))
	}
	return err == nil && bytes.Contains(body, []byte(`"`+parameterTop+`"`))
}

var errTop = Errorf(codeBadRequest, "parameter top must be an integer from 1 to %d", MaxTop)

// read reads a JSON parameter, and skips it unless it is about ranking.
func (t *Top) read(r *reader, name string) error {
	r.peek()
	start, depth := r.pos, r.depth
	var err error
	switch name {
	case parameterTop:
		n, _ := r.nonNegativeInt()
		return t.setCount(n)
	case parameterBy:
		t.By, err = r.stringField("parameter by")
	case parameterScore:
		t.Score, err = r.stringField("parameter score")
	case parameterExclude:
		if r.peek() != '"' {
			err = t.readExclude(r)
		} else if text, stringErr := r.stringField(name); stringErr == nil {
			err = t.parseExclude(text)
		}
	}
	t.err, r.pos, r.depth = cmp.Or(t.err, err), start, depth
	return r.skip()
}

// readGRPC reads the parameters of a gRPC request.
func (t *Top) readGRPC(parameters map[string]*inferencev2.InferParameter) error {
	if exclude := parameters[parameterExclude]; exclude != nil {
		t.err = t.parseExclude(exclude.GetStringParam())
	}
	top := parameters[parameterTop]
	if top == nil {
		return nil
	}
	t.By, t.Score = parameters[parameterBy].GetStringParam(), parameters[parameterScore].GetStringParam()
	return t.setCount(cmp.Or(top.GetInt64Param(), int64(top.GetUint64Param())))
}

func (t *Top) setCount(n int64) error {
	if n < 1 || n > MaxTop {
		return errTop
	}
	t.Count = int(n)
	return nil
}

// parseExclude reads a JSON list that is wrapped in a string. Clients send lists this way if their parameters must be
// scalars.
func (t *Top) parseExclude(text string) error {
	r := &reader{text: []byte(text)}
	if t.readExclude(r) != nil || r.end() != nil {
		return errExclude
	}
	return nil
}

var errExclude = Errorf(codeBadRequest, `parameter exclude must be a JSON list of names such as ["a", "b"], or a list of one such list per record`)

// readExclude reads a list of names, or a list of such lists.
func (t *Top) readExclude(r *reader) error {
	t.Exclude = nil
	readNames := func() error {
		if r.peek() != '[' {
			return errExclude
		}
		var names []string
		err := r.list(func() error {
			v, err := r.value()
			if err != nil || v.kind == kindNested {
				return cmp.Or[error](err, errExclude)
			}
			name, err := v.appendText(nil, edition.Newest, false)
			names = append(names, string(name))
			return err
		})
		t.Exclude = append(t.Exclude, names)
		return err
	}
	if r.peekWidth() == 1 {
		return readNames()
	}
	return r.list(readNames)
}

// ExcludedFor returns the names that a record excludes.
func (t *Top) ExcludedFor(record int) []string {
	if len(t.Exclude) == 0 {
		return nil
	}
	return t.Exclude[min(record, len(t.Exclude)-1)]
}

// WithCatalog declares that the model has a catalog, whose items are named by the given input. Call it before m is used.
func (m *Model) WithCatalog(input string) { m.catalogInput = input }

// CatalogInput returns the input that WithCatalog has named, or "".
func (m *Model) CatalogInput() string { return m.catalogInput }

// prepareTop validates the parameters for ranking. For a search of the catalog, it supplies the missing item input.
func (q *Query) prepareTop() error {
	t, m := &q.options.top, q.model
	switch {
	case m.byName:
		return nil
	case t.Count == 0 && slices.ContainsFunc(t.Exclude, func(names []string) bool { return len(names) > 0 }):
		return Errorf(codeBadRequest, "parameter exclude applies only with the parameter top; add top, or remove exclude")
	case t.Count == 0:
		return nil
	case t.err != nil:
		return t.err
	case q.options.explain:
		return Errorf(codeBadRequest, "parameters top and explain cannot be combined; request the explanation of the returned items separately")
	case q.options.format == asClasses || q.options.format == asNumbers:
		return Errorf(codeBadRequest, "this method does not support the parameter top; use :predict")
	}
	t.By = cmp.Or(t.By, m.catalogInput, defaultBy)
	g := m.groups[m.catalogInput]
	t.SearchesCatalog = m.catalogInput != "" && !q.supplied[g.first]
	if !t.SearchesCatalog {
		return nil
	}
	if t.By != m.catalogInput {
		return Errorf(codeBadRequest, "parameter by is %q, but the catalog lists values of %q; remove the parameter", t.By, m.catalogInput)
	}
	item, err := q.addInput(g)
	if err == nil {
		item.count, item.spans = 1, append(item.spans, span{})
	}
	return err
}

// checkExclude checks the number of lists of excluded names.
func (q *Query) checkExclude() error {
	t := &q.options.top
	if n := len(t.Exclude); t.Count > 0 && !q.model.byName && n > 1 && (!t.SearchesCatalog || n != q.Records.Count) {
		return Errorf(codeBadRequest, "parameter exclude has %d lists; send one list or, to search a catalog, one for each record", n)
	}
	return nil
}

// Rank returns the best candidates of a request, given the score of each. Equal scores are ordered by name, so the
// order of the candidates does not affect the result. A name that occurs twice is returned once. unscored
// is nil, or marks the candidates to omit because the model has no score for them.
func (m *Model) Rank(r *Request, q *Query, maxBytes int, scores []float32, unscored []bool) ([]Item, error) {
	t, names := q.Top(), []string(nil)
	if g := m.groups[t.By]; g != nil && g.isString && !g.isSplit {
		names = q.Records.Columns[g.first-m.signature.Numbers]
	} else {
		names = m.Column(r, t.By, maxBytes)
		if len(names) != len(scores) {
			return nil, Errorf(codeBadRequest, "parameter top needs a name for each candidate, but the request has no input %q with %d values; "+
				"set the parameter by to the input that names them", t.By, len(scores))
		}
	}
	if len(names) > 0 && !slices.ContainsFunc(names, func(name string) bool { return name != "" }) {
		return nil, Errorf(codeBadRequest,
			"parameter top: all values of input %q are missing; name the candidates or, to search a catalog, omit the input", t.By)
	}
	candidates := make([]Item, 0, len(scores))
	for i, score := range scores {
		if math.IsNaN(float64(score)) {
			return nil, Errorf(codeBadRequest, "record %d: the score is not a number; check its inputs", i+1)
		}
		if unscored == nil || !unscored[i] {
			candidates = append(candidates, Item{names[i], score, i})
		}
	}
	slices.SortFunc(candidates, func(a, b Item) int {
		if a.Score != b.Score {
			return cmp.Compare(b.Score, a.Score)
		}
		return cmp.Or(strings.Compare(a.Name, b.Name), a.Record-b.Record)
	})
	canonical := strings.TrimSpace
	if m.isImported || m.edition.Has(encoding.EqualValues) {
		canonical = func(name string) string { return model.PlainValue(strings.TrimSpace(name)) }
	}
	omitted := make(map[string]bool)
	for _, name := range t.ExcludedFor(0) {
		omitted[canonical(name)] = true
	}
	best := candidates[:0]
	for _, c := range candidates {
		if name := canonical(c.Name); !omitted[name] {
			omitted[name], best = true, append(best, c)
		}
		if len(best) == t.Count {
			break
		}
	}
	return best, nil
}

// ScoreIndex returns the index of the value in each record that the "score" parameter selects. names are the classes or
// labels that the values belong to, or nil if there is only one value. byDefault, if set, is the name to use when the
// parameter is absent.
func (t *Top) ScoreIndex(names []string, byDefault string) (int, error) {
	index := slices.Index(names, cmp.Or(t.Score, byDefault))
	switch {
	case len(names) == 0 && t.Score == "":
		return 0, nil
	case len(names) == 0:
		return 0, Errorf(codeBadRequest, "parameter score is %q, but the model predicts a single number; remove the parameter", t.Score)
	case index < 0:
		return 0, Errorf(codeBadRequest, "parameter score must name the class or label to rank by, such as %s", fmt.Sprintf("%q", names[:min(len(names), 5)]))
	}
	return index, nil
}

// PositiveClass returns the class by which a model with two classes ranks, or "". Unless the model has chosen its first
// class, it is the second in the order that clients see.
func (m *Model) PositiveClass() string {
	if m.signature.Positive == model.FirstIsPositive {
		return m.signature.Classes[0]
	}
	if classes := m.public.Classes; len(classes) == 2 {
		return classes[1]
	}
	return ""
}

// KeepItems sets the items of the response, and replaces the records and their predictions by the records and predictions
// of these items. Statistics, the request log and feedback then refer to what the client received.
func (q *Query) KeepItems(result *Result, items []Item) {
	count, records := q.Records.Count, make([]int, len(items))
	for i, item := range items {
		records[i] = item.Record
	}
	q.options.origins, result.Items = Origins{records, count}, items
	q.Records.Count, q.Records.Shared = len(items), q.Records.Shared[:0]
	if q.model.isImported {
		result.Tensors = slices.Clone(result.Tensors) // The runtime may own the slice.
		for _, tensors := range [][]Tensor{q.Tensors, result.Tensors} {
			for i, t := range tensors {
				tensors[i] = t.pick(count, records)
			}
		}
		return
	}
	numbers := q.model.signature.Numbers
	q.Records.Features = pick(q.Records.Features, numbers, records)
	for i, column := range q.Records.Columns {
		q.Records.Columns[i] = pick(column, 1, records)
	}
	if !q.Top().SearchesCatalog {
		result.Values = pick(result.Values, len(result.Values)/max(count, 1), records)
		return
	}
	result.Values = make([]float32, len(items))
	names := q.Records.Columns[q.model.groups[q.model.catalogInput].first-numbers]
	for i, item := range items {
		names[i], result.Values[i] = item.Name, item.Score
	}
}

// ports returns the outputs that the response can have.
func (q *Query) ports() []model.Port {
	if q.options.top.Count > 0 {
		return topOutputs
	}
	return q.model.signature.Outputs
}

// setItems fills one of topOutputs.
func (o *output) setItems(items []Item) {
	o.shape = []int64{int64(len(items))}
	for _, item := range items {
		switch o.name {
		case NameOutput:
			o.strings = append(o.strings, item.Name)
		case ScoreOutput:
			o.floats = append(o.floats, item.Score)
		default:
			o.data = binary.LittleEndian.AppendUint64(o.data, uint64(item.Record))
		}
	}
}
