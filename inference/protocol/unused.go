package protocol

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/humanize"
)

// Clients of other servers send members and parameters that Weir does not know. Names that closely resemble Weir's own
// names are refused, because the response would silently differ from what was asked for. Other unknown names are listed in
// the response (Y10).

// parameterUnused is the response parameter that lists a request's unknown members and parameters.
const parameterUnused = "unused_parameters"

// maxUnused bounds that list.
const maxUnused = 10

var (
	// knownParameters affect the response. The gateway reads min_version.
	knownParameters = []string{parameterTop, parameterExclude, parameterBy, parameterScore, parameterExplain, "binary_data_output", "min_version"}
	// harmlessNames are sent by the clients of MLServer and TensorFlow Serving with every request, or are read elsewhere.
	harmlessNames = []string{"content_type", "headers", "signature_name", "model_name", "model_version", "context", "examples", "instances", "id"}
	// topSynonyms are the names that other systems have for top, and its likely typos.
	topSynonyms = []string{"topk", "top_k", "topn", "top_n", "tops", "tpo"}
)

// noteParameter records a request parameter, unless it is known.
func (o *responseOptions) noteParameter(name string) {
	if !slices.Contains(knownParameters, name) {
		o.noteUnused(name)
	}
}

func (o *responseOptions) noteUnused(name string) {
	if len(o.unused) < maxUnused && !slices.Contains(harmlessNames, name) && !slices.Contains(o.unused, name) {
		o.unused = append(o.unused, humanize.Excerpt(strings.ToValidUTF8(name, "?"), 40))
	}
}

// nearMiss returns the known name of which name is probably a misspelling, or "". Most short words are one letter away
// from some other word, so the first letter must match, and a short name may differ only in case.
func nearMiss(name string, known ...string) string {
	for _, candidate := range known {
		if strings.EqualFold(name, candidate) ||
			(len(candidate) > 3 && name != "" && strings.EqualFold(name[:1], candidate[:1]) && humanize.Closest(name, []string{candidate}) != "") {
			return candidate
		}
	}
	return ""
}

// checkUnused refuses the unused names that were meant as parameters.
func (q *Query) checkUnused() error {
	if q.model.byName {
		return nil
	}
	for _, name := range q.options.unused {
		intended := nearMiss(name, slices.Concat(knownParameters, []string{"parameters", "classification"})...)
		if slices.Contains(topSynonyms, strings.ToLower(name)) {
			intended = parameterTop
		}
		switch {
		case intended == "" || (q.options.top.Count == 0 && (intended == parameterBy || intended == parameterScore)):
		case name == intended && name != "parameters" && name != "classification":
			return Errorf(codeBadRequest, `%q is not read here; put it in "parameters"`, name)
		case name != intended:
			return Errorf(codeBadRequest, "%q is unknown; did you mean %q?", name, intended)
		}
	}
	return nil
}

// noteUnknownInput records an input that the model does not have. hasSeveral reports whether it has more values than a
// single record would.
func (q *Query) noteUnknownInput(name string, hasSeveral bool) {
	if catalog := q.model.catalogInput; catalog != "" && q.options.misnamedItems == "" && !q.model.dropped[name] {
		if nearMiss(name, catalog) != "" {
			q.options.misnamedItems = name
		} else if hasSeveral && q.options.unusedList == "" {
			q.options.unusedList = name
		}
	}
}

// checkSearch refuses a search of the catalog if the request seems to list candidates under another name. An unknown list
// is allowed if the request has several queries, because it is then more likely an extra column of the query table.
func (q *Query) checkSearch() error {
	name := q.options.misnamedItems
	if name == "" && q.Records.Count == 1 {
		name = q.options.unusedList
	}
	if !q.options.top.SearchesCatalog || name == "" {
		return nil
	}
	return Errorf(codeBadRequest, "input %.40q is unknown, so the whole catalog would be searched; name the candidates %q, or remove the input",
		name, q.model.catalogInput)
}

// appendUnused appends the list of unused parameters as a further member of an object, unless it is empty.
func (q *Query) appendUnused(b []byte) []byte {
	if len(q.options.unused) == 0 {
		return b
	}
	names, _ := json.Marshal(q.options.unused) // Strings always marshal.
	return append(appendName(append(b, ','), parameterUnused), names...)
}
