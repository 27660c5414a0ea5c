package outdated

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// This file finds the time ranges to which a query restricts a table. It recognizes a few forms that mean the same in
// SQLite and DuckDB. Any other form yields no restriction. The analysis must be conservative: a range may be too wide,
// but never too narrow.

var token = lazyregexp.New(`(?s)--[^\n]*|/\*.*?\*/|'(?:[^']|'')*'|"(?:[^"]|"")*"|::|:?\w+|[<>=!]+|\S`)

// tokenize splits a query. Words are in lowercase, a quoted name keeps only its opening quote, and no token has a space.
func tokenize(query string) (tokens []string) {
	for _, t := range token().FindAllString(query, -1) {
		if strings.HasPrefix(t, "--") || strings.HasPrefix(t, "/*") {
			continue
		}
		if t[0] != ':' {
			t = strings.ToLower(t)
		}
		if len(t) > 1 && t[0] == '"' {
			t = t[:len(t)-1]
		}
		tokens = append(tokens, strings.ReplaceAll(t, " ", "~"))
	}
	return tokens
}

var (
	// opaque lists the tokens that prevent the analysis. They either let records that fail a condition affect the result,
	// or use different quoting rules.
	opaque = []string{"asof", "positional", "sample", "tablesample", "pivot", "unpivot", "query", "query_table", "rowid", "$", "`"}
	// clauseEnds follow the FROM and WHERE clauses.
	clauseEnds = []string{"select", "group", "having", "window", "qualify", "order", "limit", "offset", "union", "except", "intersect", ";"}
)

// filtersOf returns, for each place where a query reads a table, the ranges of its columns that the WHERE clause
// requires. The result is never empty.
func filtersOf(tokens []string, table string, parameters map[string]json.RawMessage) (filters []map[string]span) {
	unfiltered := []map[string]span{nil}
	if slices.ContainsFunc(tokens, func(t string) bool { return slices.Contains(opaque, t) }) {
		return unfiltered
	}
	table, tokens = strings.ToLower(table), append(slices.Clip(tokens), ";", ";", ";")
	for i, t := range tokens {
		if strings.Trim(t, `"'`) != table || tokens[i+1] == "." {
			continue
		}
		rest := tokens[i+1:]
		if rest[0] == "as" {
			rest = rest[1:]
		}
		renamesColumns := rest[1] == "(" && rest[0] != "where"
		if i == 0 || (tokens[i-1] != "from" && tokens[i-1] != "join") || renamesColumns {
			return unfiltered
		}
		filter, name := make(map[string]span), table
		if isAlias(rest[0]) {
			name = strings.Trim(rest[0], `"`)
		}
		for _, condition := range conditions(rest) {
			if qualifier, column, s, ok := parseCondition(condition, parameters); ok && (qualifier == "" || qualifier == name) {
				if known, ok := filter[column]; ok {
					s = span{max(s.First, known.First), min(s.Last, known.Last)}
				}
				filter[column] = s
			}
		}
		filters = append(filters, filter)
	}
	if len(filters) == 0 {
		return unfiltered
	}
	return filters
}

// isAlias reports whether the token after a table is another name for it.
func isAlias(t string) bool {
	return !slices.Contains([]string{"where", "join", "inner", "left", "right", "full", "cross", "natural", "on", "using", ","}, t)
}

// conditions returns the operands of AND in the WHERE clause of the statement in which tokens begin.
func conditions(tokens []string) (list []string) {
	depth, inBetween := 0, false
	for _, t := range tokens {
		switch t {
		case "(", "[", "{":
			depth++
		case ")", "]", "}":
			depth--
		}
		switch {
		case depth < 0, depth == 0 && slices.Contains(clauseEnds, t):
			return list
		case depth == 0 && (t == "where" || (t == "and" && list != nil && !inBetween)):
			list = append(list, "")
		case list == nil:
		case depth == 0 && (t == "or" || t == "case"):
			return nil
		default:
			if depth == 0 && (t == "between" || t == "and") {
				inBetween = t == "between"
			}
			list[len(list)-1] = strings.TrimSpace(list[len(list)-1] + " " + t)
		}
	}
	return list
}

var (
	comparison = lazyregexp.New(`^(.+?) (=|==|<|<=|>|>=|between) (.+?)(?: and (.+))?$`)
	dateOf     = lazyregexp.New(`^(?:date \( (.+) \)|cast \( (.+) as date \)|(.+) :: date)$`)
	columnName = lazyregexp.New(`^(?:"?(\w+) \. )?"?(\w+)$`)
	// A parameter may be shifted as in DuckDB, or as in SQLite.
	shiftedByInterval = lazyregexp.New(`^:(\w+)(?: ([+-]) interval '?(\d{1,5})'?[ ~](hour|day|week)s?'?)?$`)
	shiftedByModifier = lazyregexp.New(`^date \( :(\w+) , '([+-])(\d{1,5})~(day)s?' \)$`)
	// looksAhead finds arithmetic that may select records after all the times that a query is given.
	looksAhead = lazyregexp.New(`\+ interval|:\w+ (?::: \w+ |as \w+ \) )?\+|, '\+?\d+~(?:hour|day|month|year)|\bdate_?add\b|\blead\b|\bfollowing\b`)
)

// parseCondition returns the range to which a condition restricts a column.
func parseCondition(condition string, parameters map[string]json.RawMessage) (qualifier, column string, s span, ok bool) {
	parts := comparison().FindStringSubmatch(condition)
	if parts == nil || (parts[2] == "between") != (parts[4] != "") {
		return "", "", s, false
	}
	left, operator, width := parts[1], parts[2], int64(0)
	if inner := dateOf().FindStringSubmatch(left); inner != nil {
		left, width = inner[1]+inner[2]+inner[3], day-1
	}
	name := columnName().FindStringSubmatch(left)
	if name == nil {
		return "", "", s, false
	}
	s = always
	first, hasFirst := parseValue(parts[3], parameters)
	last, hasLast := first, hasFirst
	if operator == "between" {
		last, hasLast = parseValue(parts[4], parameters)
	}
	if hasFirst && operator[0] != '<' && (width == 0 || first.isDate) {
		s.First = first.at
		if operator == ">" && parts[3][0] == ':' { // SQLite compares a computed date as a string.
			s.First++
		}
	}
	if hasLast && operator[0] != '>' && (width == 0 || last.isDate) {
		s.Last = last.at + width
		if operator == "<" {
			s.Last = last.at - 1
		}
	}
	return name[1], name[2], s, s != always
}

// parseValue returns the time of a parameter, which may be shifted.
func parseValue(text string, parameters map[string]json.RawMessage) (m moment, ok bool) {
	parts := shiftedByInterval().FindStringSubmatch(text)
	truncates := parts == nil
	if truncates {
		parts = shiftedByModifier().FindStringSubmatch(text)
	}
	var value string
	if parts == nil || json.Unmarshal(parameters[parts[1]], &value) != nil {
		return m, false
	}
	if m, ok = parseMoment(value); !ok || m.at < 0 {
		return m, false
	}
	if truncates {
		m.at, m.isDate = m.at-m.at%day, true
	}
	if count, err := strconv.ParseInt(parts[2]+parts[3], 10, 64); err == nil {
		m.at += count * map[string]int64{"hour": day / 24, "day": day, "week": 7 * day}[parts[4]]
		m.isDate = m.isDate && parts[4] != "hour"
	}
	return m, true
}
