package loops

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Failures is the name under which a loop with max_failures describes its failed items, as in
// ${steps.STEP.failures.count}.
const Failures = "failures"

// The fields of Failures. All but FailureCount are lists with one element per failed item.
const (
	FailureCount   = "count"
	failureIndexes = "indexes"
	failureValues  = "each"
	failureReasons = "reasons"
)

// FailureFields returns the names of the fields of Failures.
func FailureFields() []string {
	return []string{FailureCount, failureIndexes, failureValues, failureReasons}
}

// FailureField returns the field of Failures that an output names, or "" if it is an output of the child runs.
func FailureField(children *weirv1.Children, output string) string {
	field, ok := strings.CutPrefix(output, Failures+".")
	if !ok || children.GetMaxFailures() == nil || !slices.Contains(FailureFields(), field) {
		return ""
	}
	return field
}

// Joiner builds one output of a loop from its rows.
type Joiner struct {
	output, field string
	elements      strings.Builder
	count         int
}

// NewJoiner returns a joiner for an output in Children.wanted.
func NewJoiner(children *weirv1.Children, output string) *Joiner {
	return &Joiner{output: output, field: FailureField(children, output)}
}

// Add appends the row of the next item. An item without the output, such as a failed one, contributes null.
func (j *Joiner) Add(index int, row *weirv1.Child) {
	if j.field != "" && row.State == succeeded {
		return
	}
	j.count++
	if j.count > 1 {
		j.elements.WriteByte(',')
	}
	switch j.field {
	case "":
		j.elements.WriteString(cmp.Or(row.Outputs[j.output], "null"))
	case failureIndexes:
		j.elements.WriteString(strconv.Itoa(index))
	case failureValues:
		j.elements.WriteString(row.Each)
	case failureReasons:
		reason, _ := json.Marshal(cmp.Or(row.Reason, "cancelled")) // A string always encodes.
		j.elements.Write(reason)
	}
}

// Len returns about how many bytes Value will have.
func (j *Joiner) Len() int { return j.elements.Len() }

// Value returns the output as JSON.
func (j *Joiner) Value() string {
	if j.field == FailureCount {
		return strconv.Itoa(j.count)
	}
	return "[" + j.elements.String() + "]"
}

// Join returns an output of a loop that is not large, as JSON.
func Join(children *weirv1.Children, output string) string {
	j := NewJoiner(children, output)
	for i, row := range children.List {
		j.Add(i, row)
	}
	return j.Value()
}
