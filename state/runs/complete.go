package runs

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/state/runs/summary"
)

// sampleSize is the number of recent runs from which values are suggested.
const sampleSize = 5000

// Completion is one suggested continuation of a filter.
type Completion struct {
	// Text is the suggestion, such as "params.rate" or "state = 'failed'". Filter is the resulting filter up to the
	// cursor.
	Text, Filter string
	// Detail is a short description for display.
	Detail string
	// Field is set if Text is a field name.
	Field bool
}

// Complete returns up to limit completions of a draft, most likely first. They use the fields and values of existing
// runs.
func (a *Archive) Complete(ctx context.Context, d filter.Draft, now time.Time, limit int) ([]Completion, error) {
	tx, err := a.database().BeginTx(ctx, &sql.TxOptions{ReadOnly: true})
	if err != nil {
		return nil, a.readError(err)
	}
	defer tx.Rollback() // The transaction is read-only.
	c := completer{queryBuilder: queryBuilder{ctx: ctx, tx: reader{tx, a.teams}}, draft: d, now: now, limit: limit}
	if err := c.complete(); err != nil {
		return nil, a.readError(err)
	}
	return c.found[:min(len(c.found), limit)], nil
}

type completer struct {
	queryBuilder
	draft filter.Draft
	now   time.Time
	limit int
	found []Completion
}

func (p *completer) complete() error {
	switch p.draft.Expected {
	case filter.ExpectField:
		if err := p.fields(); err != nil {
			return err
		}
		return p.conditions()
	case filter.ExpectOrder:
		return p.fields()
	case filter.ExpectOperator:
		p.operators()
	case filter.ExpectValue:
		return p.values()
	case filter.ExpectMore:
		p.addKeywords("and", "another condition", "order by", "sort by a field")
	case filter.ExpectAfterOrder:
		p.addKeywords("desc", "descending")
	}
	return nil
}

func (p *completer) add(text, detail string) {
	finished := p.draft.Finished
	if finished != "" && !strings.HasSuffix(finished, " ") && !strings.HasSuffix(finished, "(") {
		finished += " "
	}
	p.found = append(p.found, Completion{Text: text, Filter: finished + text, Detail: detail})
}

// addKeywords adds the keywords that start with the typed prefix. list alternates between keywords and their details.
func (p *completer) addKeywords(list ...string) {
	for pair := range slices.Chunk(list, 2) {
		if strings.HasPrefix(pair[0], strings.ToLower(p.draft.Prefix)) {
			p.add(pair[0], pair[1])
		}
	}
}

// fields suggests field names that contain the typed text. Prefix matches come first, then shorter names.
func (p *completer) fields() error {
	type candidate struct {
		filter.Field
		rank int
	}
	prefix := strings.ToLower(p.draft.Prefix)
	kind, part, dotted := strings.Cut(prefix, ".")
	if !dotted || !slices.Contains([]string{"metrics", "params", "tags", "attributes"}, kind) {
		kind, part = "", prefix
	}
	var candidates []candidate
	consider := func(f filter.Field) {
		name := strings.ToLower(f.Name)
		rank := 0
		switch last := name[strings.LastIndexByte(name, '.')+1:]; {
		case kind != "" && kind != string(f.Kind), !strings.Contains(name, part):
			if kind != "" || prefix == "" || !strings.HasPrefix(string(f.Kind), prefix) {
				return
			}
			rank = 3 // "par" matches the kind, params.
		case !strings.HasPrefix(last, part) && !strings.HasPrefix(name, part):
			rank = 2
		case strings.Contains(f.Name, "."):
			rank = 1
		}
		candidates = append(candidates, candidate{f, rank})
	}
	for _, name := range filter.Attributes() {
		consider(filter.Field{Kind: filter.Attribute, Name: name})
	}
	const names = "SELECT kind, name FROM name WHERE kind IN (?, ?, ?) ORDER BY kind" // Filters cannot name the other kinds.
	if err := forEachRow(p.tx.QueryContext(p.ctx, names, string(filter.Metric), string(filter.Param), string(filter.Tag)))(func(scan func(...any) error) error {
		var f filter.Field
		err := scan(&f.Kind, &f.Name)
		consider(f)
		return err
	}); err != nil {
		return err
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int {
		return cmp.Or(a.rank-b.rank, len(a.Name)-len(b.Name), strings.Compare(a.Name, b.Name))
	})
	details := map[filter.Kind]string{filter.Metric: "metric", filter.Param: "parameter", filter.Tag: "tag", filter.Attribute: "run attribute"}
	for _, c := range candidates[:min(len(candidates), p.limit)] {
		p.add(c.Field.String(), details[c.Kind])
		p.found[len(p.found)-1].Field = true
	}
	return nil
}

// conditions suggests whole conditions for a value that is typed without a field: "dig" may become workflow = 'digits'.
func (p *completer) conditions() error {
	prefix := strings.ToLower(p.draft.Prefix)
	if prefix == "" || strings.Contains(prefix, ".") {
		return nil
	}
	fields := p.found
	p.found = nil
	if number, err := strconv.ParseUint(prefix, 10, 63); err == nil {
		p.add(fmt.Sprintf("number = %d", number), "run number")
	}
	for _, field := range []string{filter.State, filter.Workflow, filter.User} {
		f := filter.Field{Kind: filter.Attribute, Name: field}
		values, err := p.valuesOf(f)
		if err != nil {
			return err
		}
		for _, v := range values {
			if strings.HasPrefix(strings.ToLower(v.Text), prefix) {
				p.add(filter.Is(field, v.Text).String(), humanize.Amount(v.count, "run"))
			}
		}
	}
	p.found = append(p.found, fields...) // Users usually start with a value, so fields come last.
	return nil
}

func (p *completer) operators() {
	numeric := []string{filter.Number, filter.Duration, filter.Submitted, filter.Started, filter.Ended}
	switch f := p.draft.Field; {
	case p.draft.Operator == "is":
		p.addKeywords("null", "is not set", "not null", "is set")
	case p.draft.Operator == "not":
		p.addKeywords("in (", "none of these")
	case f.Kind == filter.Metric, f.Kind == filter.Attribute && slices.Contains(numeric, f.Name):
		p.addKeywords(">", "greater than", "<", "less than", "=", "equal to", "is null", "is not set")
	default:
		p.addKeywords("=", "equal to", "!=", "not equal to", "in (", "one of these", "like '%", "matches a pattern", "is null", "is not set")
	}
}

// foundValue is a value and the number of recent runs that have it.
type foundValue struct {
	filter.Value
	count int
}

func (p *completer) values() error {
	f := p.draft.Field
	if f.Kind == filter.Attribute && slices.Contains([]string{filter.Submitted, filter.Started, filter.Ended}, f.Name) {
		for _, ago := range []struct {
			days   int
			detail string
		}{{0, "today"}, {1, "yesterday"}, {7, "a week ago"}, {30, "30 days ago"}} {
			p.addValue("'"+p.now.UTC().AddDate(0, 0, -ago.days).Format(time.DateOnly)+"'", ago.detail)
		}
		return nil
	}
	found, err := p.valuesOf(f)
	if err != nil {
		return err
	}
	if f.Kind == filter.Metric {
		p.addPercentiles(found)
		return nil
	}
	for _, v := range found {
		p.addValue(v.String(), humanize.Amount(v.count, "run"))
	}
	return nil
}

// addValue adds a value if it starts with the typed prefix, ignoring quotes and case.
func (p *completer) addValue(text, detail string) {
	if strings.HasPrefix(strings.ToLower(strings.Trim(text, "'")), strings.ToLower(p.draft.Prefix)) {
		p.add(text, detail)
	}
}

// addPercentiles suggests the median and the 90th and 10th percentiles.
func (p *completer) addPercentiles(found []foundValue) {
	slices.SortFunc(found, func(a, b foundValue) int { return cmp.Compare(a.Number, b.Number) })
	total := 0
	for _, v := range found {
		total += v.count
	}
	for _, part := range []struct {
		quantile float64
		detail   string
	}{{0.5, "median"}, {0.9, "90th percentile"}, {0.1, "10th percentile"}} {
		rank := int(math.Ceil(part.quantile * float64(total)))
		for _, v := range found {
			rank -= v.count
			if rank <= 0 {
				p.addValue(summary.FormatMetric(v.Number), part.detail)
				break
			}
		}
	}
}

// valuesOf returns the values of a field in recent runs, most frequent first.
func (p *completer) valuesOf(f filter.Field) ([]foundValue, error) {
	column, known := columns[f.Name]
	newest := "SELECT " + column + " AS value FROM run ORDER BY number DESC LIMIT ?"
	args := []any{}
	if f.Kind == filter.Attribute && !known {
		return nil, nil // Names in backticks have not been validated.
	}
	if f.Kind != filter.Attribute {
		family, familyArgs, err := p.family(f)
		if err != nil {
			return nil, err
		}
		own := ""
		if p.tx.teams != nil {
			own = " AND run IN (SELECT number FROM run)"
		}
		newest = "SELECT value FROM value WHERE " + family + own + " ORDER BY run DESC LIMIT ?"
		args = familyArgs
	}
	counts := make(map[filter.Value]int)
	err := forEachRow(p.tx.QueryContext(p.ctx, newest, append(args, sampleSize)...))(func(scan func(...any) error) error {
		var value any
		if err := scan(&value); err != nil || value == nil {
			return err
		}
		counts[valueOf(value)]++
		return nil
	})
	found := make([]foundValue, 0, len(counts))
	for _, value := range slices.SortedFunc(maps.Keys(counts), func(a, b filter.Value) int {
		return cmp.Or(counts[b]-counts[a], cmp.Compare(a.Number, b.Number), strings.Compare(a.Text, b.Text))
	}) {
		found = append(found, foundValue{value, counts[value]})
	}
	return found, err
}

// valueOf converts an indexed value to a filter value.
func valueOf(value any) filter.Value {
	switch v := value.(type) {
	case int64:
		return filter.Value{Text: strconv.FormatInt(v, 10), Number: float64(v), IsNumber: true}
	case float64:
		return filter.Value{Text: strconv.FormatFloat(v, 'g', -1, 64), Number: v, IsNumber: true}
	case []byte:
		return filter.Value{Text: string(v), Quoted: true}
	}
	return filter.Value{Text: fmt.Sprint(value), Quoted: true}
}
