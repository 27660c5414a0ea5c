// Package filter parses queries for lists of runs. They use MLflow's search grammar:
//
//	metrics.auc > 0.7 and params.rate = 0.1 and tags.team = 'ads' order by metrics.auc desc
//
// The package does no I/O. Package runs translates a Filter to SQL, passing all user input as bound values. Start with
// Parse.
package filter

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Kind is the namespace of a field.
type Kind string

// The kinds of fields.
const (
	Metric    Kind = "metrics"
	Param     Kind = "params"
	Tag       Kind = "tags"
	Attribute Kind = "attributes"
)

// kinds maps each spelling that MLflow accepts to its kind.
var kinds = map[string]Kind{
	"metric": Metric, "metrics": Metric,
	"param": Param, "params": Param, "parameter": Param, "parameters": Param,
	"tag": Tag, "tags": Tag,
	"attribute": Attribute, "attributes": Attribute, "attr": Attribute, "run": Attribute,
}

// Field names a metric, parameter, tag or attribute of a run.
type Field struct {
	Kind Kind
	Name string
}

// MLflowParent is the value that MLflow's client sees as the tag mlflow.parentRunId. No filter text names it.
var MLflowParent = Field{"mlflow", "parent"}

// EvaluatedModel is the digest of any model for which a run has an evaluation report. No filter text names it.
var EvaluatedModel = Field{"evaluated", "model"}

// String formats the field in filter syntax.
func (f Field) String() string {
	if f.Kind == Attribute {
		return f.Name
	}
	if isPlainName(f.Name) {
		return string(f.Kind) + "." + f.Name
	}
	return string(f.Kind) + ".`" + strings.ReplaceAll(f.Name, "`", "``") + "`"
}

// Operator compares a field with values.
type Operator string

// The operators. In and NotIn take a list of values, IsNull and IsNotNull take none, and the others take one.
const (
	Equal     Operator = "="
	NotEqual  Operator = "!="
	Less      Operator = "<"
	AtMost    Operator = "<="
	Greater   Operator = ">"
	AtLeast   Operator = ">="
	Like      Operator = "like"  // % matches any string, and _ any character.
	ILike     Operator = "ilike" // Case-insensitive Like.
	In        Operator = "in"
	NotIn     Operator = "not in"
	IsNull    Operator = "is null"
	IsNotNull Operator = "is not null"
)

// Value is a number or a string.
type Value struct {
	Text string
	// Number is valid if IsNumber is set. A string such as '0.1' is also a number, because MLflow's params are always
	// strings.
	Number   float64
	IsNumber bool
	// Quoted distinguishes '0.1' from 0.1.
	Quoted bool
}

// String formats the value in filter syntax.
func (v Value) String() string {
	if v.Quoted {
		return "'" + strings.ReplaceAll(v.Text, "'", "''") + "'"
	}
	return v.Text
}

// Condition is one comparison.
type Condition struct {
	Field    Field
	Operator Operator
	Values   []Value
}

// Is returns the condition that an attribute equals value.
func Is(attribute, value string) Condition {
	return Condition{Field{Attribute, attribute}, Equal, []Value{{Text: value, Quoted: true}}}
}

// IsAny returns the condition that an attribute equals one of values.
func IsAny(attribute string, values ...string) Condition {
	c := Condition{Field: Field{Attribute, attribute}, Operator: In}
	for _, value := range values {
		c.Values = append(c.Values, Value{Text: value, Quoted: true})
	}
	return c
}

// Since returns the condition that a time attribute is after at.
func Since(attribute string, at time.Time) Condition {
	return Condition{Field{Attribute, attribute}, Greater, []Value{numberValue(float64(at.UnixMilli()))}}
}

// HasPrefix returns the condition that an attribute starts with text, which must not contain % or _.
func HasPrefix(attribute, text string) Condition {
	return Condition{Field{Attribute, attribute}, Like, []Value{{Text: text + "%", Quoted: true}}}
}

// Order sorts by a field. Runs that lack it come last.
type Order struct {
	Field      Field
	Descending bool
}

// Filter selects the runs that satisfy all its conditions, and sorts them.
type Filter struct {
	Conditions []Condition
	Order      []Order
}

// String formats the filter so that Parse returns an equal one.
func (f Filter) String() string {
	var text strings.Builder
	for i, c := range f.Conditions {
		if i > 0 {
			text.WriteString(" and ")
		}
		text.WriteString(c.Field.String() + " " + string(c.Operator))
		values := make([]string, len(c.Values))
		for i, v := range c.Values {
			values[i] = v.String()
		}
		list := strings.Join(values, ", ")
		switch c.Operator {
		case In, NotIn:
			text.WriteString(" (" + list + ")")
		case IsNull, IsNotNull:
		default:
			text.WriteString(" " + list)
		}
	}
	for i, o := range f.Order {
		text.WriteString([]string{" order by ", ", "}[min(i, 1)] + o.Field.String())
		if o.Descending {
			text.WriteString(" desc")
		}
	}
	return strings.TrimSpace(text.String())
}

// The attributes of a run.
const (
	Number    = "number"
	ID        = "id"
	Workflow  = "workflow"
	Name      = "name" // the logged name, or else the workflow's
	State     = "state"
	User      = "user"
	Note      = "note"
	Team      = "team"
	Parent    = "parent"
	Submitted = "submitted"
	Started   = "started"
	Ended     = "ended"
	Duration  = "duration" // in seconds
)

// attributes maps attribute names, including MLflow's, to their canonical names.
var attributes = map[string]string{
	Number: Number, ID: ID, "run_id": ID, Workflow: Workflow, Name: Name, "run_name": Name, State: State, "status": State,
	User: User, "user_id": User, Note: Note, Team: Team, Parent: Parent, Submitted: Submitted, "created": Submitted,
	Started: Started, "start_time": Started, Ended: Ended, "end_time": Ended, Duration: Duration,
}

// Attributes returns the canonical names of all attributes.
func Attributes() []string {
	return []string{Number, ID, Workflow, Name, State, User, Note, Parent, Submitted, Started, Ended, Duration, Team}
}

// states maps MLflow's run statuses to Weir's states.
var states = map[string]string{
	"finished": "succeeded", "killed": "cancelled", "scheduled": "pending",
}

// isTime reports whether an attribute is a timestamp, in Unix milliseconds.
func isTime(attribute string) bool {
	return slices.Contains([]string{Submitted, Started, Ended}, attribute)
}

// normalize checks the types of the condition's values and converts them to the form in which runs store them.
func (c *Condition) normalize() error {
	if c.Field.Kind == Metric {
		for _, v := range c.Values {
			if !v.IsNumber {
				return fmt.Errorf("%s requires a number, got %s", c.Field, v)
			}
		}
	}
	if c.Field.Kind != Attribute {
		return nil
	}
	for i := range c.Values {
		v := &c.Values[i]
		switch {
		case c.Field.Name == State:
			v.Text, v.Quoted = strings.ToLower(v.Text), true
			if state, ok := states[v.Text]; ok {
				v.Text = state
			}
		case isTime(c.Field.Name) && !v.IsNumber:
			at, err := parseTime(v.Text)
			if err != nil {
				return err
			}
			*v = numberValue(float64(at.UnixMilli()))
		case (c.Field.Name == Number || c.Field.Name == Duration) && !v.IsNumber:
			return fmt.Errorf("%s requires a number, got %s", c.Field, v)
		}
	}
	return nil
}

// parseTime parses a date or timestamp in one of the common layouts. The default zone is UTC.
func parseTime(text string) (time.Time, error) {
	for _, layout := range []string{time.RFC3339Nano, "2006-01-02T15:04:05", time.DateTime, "2006-01-02 15:04", time.DateOnly} {
		if at, err := time.Parse(layout, text); err == nil {
			return at, nil
		}
	}
	return time.Time{}, fmt.Errorf("invalid time %q; use '2026-03-01' or '2026-03-01 14:30'", text)
}

func numberValue(x float64) Value {
	return Value{Text: strconv.FormatFloat(x, 'g', -1, 64), Number: x, IsNumber: true}
}
