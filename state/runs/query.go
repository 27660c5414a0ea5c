package runs

import (
	"context"
	"slices"
	"strings"

	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/workflow"
)

// queryBuilder builds an SQL query on the table run. All SQL text comes from this file; user input is passed only as
// bound arguments (A5).
type queryBuilder struct {
	ctx context.Context
	tx  reader

	where, order    []string
	args, orderArgs []any
	unknown         []filter.Field
	hasDriver       bool               // an earlier condition already drives the query from the "value" table
	mlflow          bool               // see Query.MLflow
	scope           []filter.Condition // the conditions on the workflow
}

// columns maps run attributes to SQL expressions.
var columns = map[string]string{
	filter.Number: "number", filter.ID: "id", filter.Workflow: "workflow", filter.Name: "name", filter.State: "state", filter.User: "user", filter.Note: "note",
	filter.Team: "team", filter.Parent: "parent", filter.Submitted: "submitted", filter.Started: "started", filter.Ended: "ended",
	filter.Duration: "((ended - started) / 1000.0)",
}

// mlflowColumns replace columns whose values MLflow's client sees differently.
var mlflowColumns = map[string]string{filter.Started: "coalesce(started, submitted)"}

const (
	// mlflowStatus sorts states by their names in MLflow.
	mlflowStatus = "CASE state WHEN 'succeeded' THEN 'finished' WHEN 'cancelled' THEN 'killed' WHEN 'pending' THEN 'scheduled' ELSE state END"
	// asText is a value in its original spelling.
	asText = "coalesce(text, value)"
)

func (s *queryBuilder) column(attribute string) string {
	if column, ok := mlflowColumns[attribute]; ok && s.mlflow {
		return column
	}
	return columns[attribute]
}

func (s *queryBuilder) build(q Query) error {
	s.where, s.mlflow = []string{"true"}, q.MLflow
	for _, c := range q.Filter.Conditions {
		if c.Field == (filter.Field{Kind: filter.Attribute, Name: filter.Workflow}) {
			s.scope = append(s.scope, c)
		}
	}
	if q.Newest > 0 {
		s.add("number <= ?", int64(q.Newest))
	}
	if q.After > 0 {
		s.add("number > ?", int64(q.After))
	}
	if q.Deleted == Only && len(q.DeletedWorkflows) > 0 {
		condition, args := compare(columns[filter.Workflow], filter.IsAny(filter.Workflow, q.DeletedWorkflows...))
		s.add("(deleted OR "+condition+")", args...)
	} else if q.Deleted != Any {
		s.add("deleted = ?", q.Deleted == Only)
	}
	if !q.Children && !hasConditionOn(q.Filter, filter.Parent) {
		s.add("parent IS NULL")
	}
	for _, c := range bySelectivity(q.Filter.Conditions) {
		if err := s.condition(c); err != nil {
			return err
		}
	}
	for _, o := range q.Filter.Order {
		if err := s.sort(o); err != nil {
			return err
		}
	}
	if len(q.Filter.Order) == 0 {
		s.order = []string{"going DESC"}
	}
	s.order = append(s.order, "number DESC")
	return nil
}

func hasConditionOn(f filter.Filter, attribute string) bool {
	return slices.ContainsFunc(f.Conditions, func(c filter.Condition) bool {
		return c.Field == (filter.Field{Kind: filter.Attribute, Name: attribute})
	})
}

func (s *queryBuilder) add(condition string, args ...any) {
	s.where, s.args = append(s.where, condition), append(s.args, args...)
}

func (s *queryBuilder) condition(c filter.Condition) error {
	if c.Field.Kind == filter.Attribute {
		condition, args := compare(s.column(c.Field.Name), c)
		s.add(condition, args...)
		return nil
	}
	family, args, err := s.family(c.Field)
	if err != nil {
		return err
	}
	compared := ""
	if c.Operator != filter.IsNull && c.Operator != filter.IsNotNull {
		column := "value"
		isText := c.Operator == filter.Like || c.Operator == filter.ILike || !slices.ContainsFunc(c.Values, func(v filter.Value) bool { return v.IsNumber })
		if s.mlflow && c.Field.Kind == filter.Param && isText {
			column = asText
		}
		condition, values := compare(column, c)
		if s.mlflow && c.Field.Kind == filter.Metric && c.Operator == filter.NotEqual {
			condition = "(" + condition + " OR value IS NULL)" // SQLite stores NaN as NULL.
		}
		compared, args = " AND "+condition, append(args, values...)
	}
	switch {
	case c.Operator == filter.IsNull:
		s.add("NOT EXISTS (SELECT 1 FROM value WHERE "+family+" AND run = number)", args...)
	case s.hasDriver:
		s.add("EXISTS (SELECT 1 FROM value WHERE "+family+" AND run = number"+compared+")", args...)
	default:
		s.hasDriver = true
		s.add("number IN (SELECT run FROM value WHERE "+family+compared+")", args...)
	}
	return nil
}

// bySelectivity sorts conditions so that the probably most selective come first. The first one selects candidates from
// all runs, and the others are checked for each candidate.
func bySelectivity(conditions []filter.Condition) []filter.Condition {
	rank := func(c filter.Condition) int {
		switch {
		case c.Field.Kind == filter.Tag, c.Field == filter.MLflowParent:
			return 0
		case c.Operator == filter.Equal || c.Operator == filter.In:
			return 1
		}
		return 2
	}
	return slices.SortedStableFunc(slices.Values(conditions), func(a, b filter.Condition) int { return rank(a) - rank(b) })
}

// family returns the SQL condition that selects the rows of a field. The field's name may be a suffix of a longer name. It selects
// a shadowed hyperparameter only in the runs in which it matches nothing else.
func (s *queryBuilder) family(f filter.Field) (condition string, args []any, err error) {
	unknown := s.unknown
	condition, args, err = s.familyWithAlias(f)
	if err != nil || f.Kind != filter.Param {
		return condition, args, err
	}
	withoutShadowed := s.unknown
	shadowed, shadowedArgs, err := s.familyAsNamed(filter.Field{Kind: shadowedParam, Name: f.Name})
	s.unknown = withoutShadowed
	if len(shadowedArgs) == 0 {
		return condition, args, err
	}
	s.unknown = unknown
	fallback := shadowed + " AND NOT EXISTS (SELECT 1 FROM value AS given WHERE " + condition + " AND given.run = value.run)"
	return "(" + condition + " OR " + fallback + ")", slices.Concat(args, shadowedArgs, args), err
}

// familyWithAlias is family without the shadowed hyperparameters.
func (s *queryBuilder) familyWithAlias(f filter.Field) (condition string, args []any, err error) {
	unknown := s.unknown
	condition, args, err = s.familyAsNamed(f)
	stored, isAlias := workflow.StoredName(f.Name)
	if err != nil || !isAlias || f.Kind != filter.Param || s.mlflow {
		return condition, args, err
	}
	// An alias selects the setting in addition to any input or logged parameter of that name.
	withAlias := s.unknown
	other, otherArgs, err := s.familyAsNamed(filter.Field{Kind: f.Kind, Name: stored})
	s.unknown = withAlias
	if len(otherArgs) == 0 {
		return condition, args, err
	}
	s.unknown = unknown
	return "(" + condition + " OR " + other + ")", append(args, otherArgs...), err
}

// familyAsNamed is familyWithAlias without the aliases of settings.
func (s *queryBuilder) familyAsNamed(f filter.Field) (condition string, args []any, err error) {
	n := name{f.Kind, f.Name}
	var family, exact int64
	all := true
	err = forEachRow(s.tx.QueryContext(s.ctx, "SELECT id, family, name FROM name WHERE family = (SELECT family FROM name WHERE kind = ? AND name = ?)",
		string(n.kind), n.family().name))(func(scan func(...any) error) error {
		var id int64
		var full string
		if err := scan(&id, &family, &full); err != nil {
			return err
		}
		if full == f.Name {
			exact = id
		}
		if full == f.Name || (f.Kind != filter.Tag && strings.HasSuffix(full, "."+f.Name)) {
			args = append(args, id)
		} else {
			all = false
		}
		return nil
	})
	exists := false
	if err == nil && s.mlflow && exact != 0 && len(args) > 1 {
		exists, err = s.inScope(nameID{exact, family})
	}
	switch {
	case err != nil:
		return "", nil, err
	case exists:
		return "family = ? AND name = ?", []any{family, exact}, nil
	case len(args) == 0:
		s.unknown = append(s.unknown, f)
		return "false", nil, nil
	case all:
		return "family = ?", []any{family}, nil
	}
	return "family = ? AND name IN (?" + strings.Repeat(", ?", len(args)-1) + ")", append([]any{family}, args...), nil
}

// inScope reports whether a run of the searched workflows has a value with this name.
func (s *queryBuilder) inScope(n nameID) (exists bool, err error) {
	query := "SELECT 1 FROM run WHERE EXISTS (SELECT 1 FROM value WHERE family = ? AND name = ? AND run = number)"
	args := []any{n.family, n.id}
	for _, c := range s.scope {
		condition, values := compare(columns[filter.Workflow], c)
		query, args = query+" AND "+condition, append(args, values...)
	}
	err = s.tx.QueryRowContext(s.ctx, "SELECT EXISTS ("+query+")", args...).Scan(&exists)
	return exists, err
}

// sort adds an ORDER BY term. If the field matches several values of a run, the greatest is used.
func (s *queryBuilder) sort(o filter.Order) error {
	direction := " NULLS LAST"
	if o.Descending {
		direction = " DESC NULLS LAST"
	}
	if o.Field.Kind == filter.Attribute {
		column := s.column(o.Field.Name)
		if s.mlflow && o.Field.Name == filter.State {
			column = mlflowStatus
		}
		s.order = append(s.order, column+direction)
		return nil
	}
	family, args, err := s.family(o.Field)
	if err != nil {
		return err
	}
	column := "value"
	rows := " FROM value WHERE " + family + " AND run = run.number)"
	if s.mlflow && o.Field.Kind == filter.Param {
		column = asText
	}
	s.order = append(s.order, "(SELECT max("+column+")"+rows+direction)
	s.orderArgs = append(s.orderArgs, args...)
	if s.mlflow && o.Field.Kind == filter.Metric { // NaN comes after all numbers, and before the runs without the metric.
		s.order = append(s.order, "NOT EXISTS (SELECT 1"+rows)
		s.orderArgs = append(s.orderArgs, args...)
	}
	return nil
}

// compare returns the SQL for a condition on a column that holds both numbers and strings. SQLite orders all numbers
// before all strings, so range comparisons also test the type by comparing with the empty string.
func compare(column string, c filter.Condition) (condition string, args []any) {
	switch c.Operator {
	case filter.IsNull, filter.IsNotNull:
		return column + " " + string(c.Operator), nil
	case filter.Like:
		return column + " LIKE ?", []any{c.Values[0].Text}
	case filter.ILike:
		return "lower(" + column + ") LIKE lower(?)", []any{c.Values[0].Text}
	case filter.Equal, filter.In, filter.NotEqual, filter.NotIn:
		for _, v := range c.Values {
			args = append(args, v.Text)
			if v.IsNumber {
				args = append(args, v.Number)
			}
		}
		in := " IN "
		if c.Operator == filter.NotEqual || c.Operator == filter.NotIn {
			in = " NOT IN "
		}
		return column + in + "(?" + strings.Repeat(", ?", len(args)-1) + ")", args
	}
	if v := c.Values[0]; v.IsNumber {
		return column + " " + string(c.Operator) + " ? AND " + column + " < ''", []any{v.Number}
	}
	return column + " " + string(c.Operator) + " ? AND " + column + " >= ''", []any{c.Values[0].Text}
}
