package sqlquery

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/humanize"
)

// analyzeForDuckDB checks a query, marks the tables and columns that it names, and replaces its parameters.
func analyzeForDuckDB(q Query, host Host) (*database, duckRequest, error) {
	request := duckRequest{Types: q.Types, Variables: make(map[string]string)}
	if err := checkText(q.Text); err != nil {
		return nil, request, err
	}
	d := &database{host: host, query: q, tokens: tokenizeDuckDB(q.Text)}
	for _, input := range q.Tables {
		t, err := newTable(input)
		if err != nil {
			return nil, request, fmt.Errorf("table %s: %w", input.Name, err)
		}
		d.tables = append(d.tables, t)
		request.Names = append(request.Names, input.Name)
	}
	d.markNamed()
	err := d.checkDuckDBTokens()
	if err == nil {
		request.Query, err = d.replaceParameters(request.Variables)
	}
	return d, request, err
}

var duckDBToken = sync.OnceValue(func() *regexp.Regexp {
	const word = `[A-Za-z_\x{80}-\x{10FFFF}][\w\x{80}-\x{10FFFF}]*`
	return regexp.MustCompile(`(?s)^(?:--[^\n]*|/\*|[eE]'(?:\\.|''|[^'\\])*'|'(?:''|[^'])*'|"(?:""|[^"])*"|\$(?:` + word + `)?\$|::|[:$]?` + word + `|\d\w*|.)`)
})

// tokenizeDuckDB is tokenize for DuckDB's dialect, which has nested comments, more kinds of strings, and more uses of
// the colon: x::DATE, {'key':x} and list[from:to].
func tokenizeDuckDB(query string) (list tokens) {
	opener := -1
	for i := 0; i < len(query); {
		text := duckDBToken().FindString(query[i:])
		t := token{kind: symbolToken, start: i, end: i + len(text), text: text, opener: opener}
		previous := list.at(len(list) - 1)
		switch c := text[0]; {
		case c <= ' ' || strings.HasPrefix(text, "--"):
			t.kind = noToken
		case text == "/*":
			t.kind, t.end = noToken, skipNestedComment(query, t.end)
		case text == "(":
			opener = len(list)
		case text == ")" && opener >= 0:
			opener = list[opener].opener
		case len(text) > 1 && c == '"':
			t.kind, t.text = quotedToken, strings.ReplaceAll(text[1:len(text)-1], `""`, `"`)
		case len(text) > 1 && strings.HasSuffix(text, "'"):
			t.kind, t.text = stringToken, text[strings.IndexByte(text, '\'')+1:len(text)-1]
		case len(text) > 1 && strings.HasSuffix(text, "$"):
			t.kind, t.end = stringToken, skipPast(query, t.end, text)
		case text == "::":
		case c == ':' && previous.end == i && (previous.kind != symbolToken || previous.is(")", "]")):
			t.text, t.end = ":", i+1
		case len(text) > 1 && (c == ':' || c == '$'):
			t.kind, t.text = parameterToken, text[1:]
		case isDigit(c):
			t.kind = numberToken
		case skipWord(text, 0) > 0:
			t.kind = wordToken
		}
		i = t.end
		if t.kind != noToken {
			list = append(list, t)
		}
	}
	return list
}

func skipNestedComment(query string, i int) int {
	for depth := 1; depth > 0 && i < len(query); i++ {
		if strings.HasPrefix(query[i:], "/*") {
			depth, i = depth+1, i+1
		} else if strings.HasPrefix(query[i:], "*/") {
			depth, i = depth-1, i+1
		}
	}
	return i
}

// markNamed marks the tables and columns that the query names, or all columns if it evidently selects them by a pattern.
func (d *database) markNamed() {
	named := make(map[string]bool)
	usesAll := d.tokens.has("COLUMNS", "NATURAL", "PIVOT", "UNPIVOT")
	for i, t := range d.tokens {
		named[fold(t.text)] = true
		usesAll = usesAll || (t.is("*") && d.tokens.at(i-1).is("SELECT", "DISTINCT", ",", "."))
	}
	for _, t := range d.tables {
		t.isUsed = named[fold(t.Name)]
		for _, c := range t.columns {
			c.isUsed = usesAll || named[fold(c.name)]
		}
	}
}

var (
	// clockKeywords need no parentheses, but a column or an alias of the same name takes precedence.
	clockKeywords  = strings.Fields("current_date current_time current_timestamp localtime localtimestamp")
	clockFunctions = strings.Fields(`now today ago current_date current_localtime current_localtimestamp get_current_time get_current_timestamp
		transaction_timestamp pg_conf_load_time pg_postmaster_start_time`)
	// unstableFunctions depend on the process, or run a statement that these checks cannot see.
	unstableFunctions = strings.Fields(`uuid uuidv4 uuidv7 gen_random_uuid current_setting current_connection_id current_query_id
		current_transaction_id txid_current query json_execute_serialized_sql`)
)

// checkDuckDBTokens rejects statements other than queries, and constructs that would make the result irreproducible
// (SQ7).
func (d *database) checkDuckDBTokens() error {
	first := d.tokens.at(slices.IndexFunc(d.tokens, func(t token) bool { return !t.is("(") }))
	if !first.is("SELECT", "WITH", "FROM", "VALUES", "PIVOT", "UNPIVOT") {
		return d.errorAt(first, "%s", onlySelect)
	}
	for i, t := range d.tokens {
		name, isCall := fold(t.text), t.isName() && d.tokens.at(i+1).is("(")
		switch {
		case d.tokens.at(i-1).is(";") && !t.is(";"):
			return d.errorAt(t, "%s", onlySelect)
		case isCall && slices.Contains(clockFunctions, name),
			isCall && name == "age" && len(d.tokens.arguments(i+1)) == 1 && !d.tokens.at(i-1).is("."),
			isCall && name == "age" && d.tokens.at(i+2).is(")"),
			t.isName() && slices.Contains(clockKeywords, name) && !d.mayDefine(name):
			return d.errorAt(t, "%s", clockAdvice)
		case (t.is("TABLESAMPLE") || (t.is("SAMPLE") && d.tokens.at(i-1).is("USING"))) && !d.tokens.hasSeed(i):
			return d.errorAt(t, "the sample has no seed, but the result must be reproducible; write USING SAMPLE 10%% (bernoulli, 42)")
		case isCall && (slices.Contains(unstableFunctions, name) || strings.HasPrefix(name, "duckdb_") || strings.HasPrefix(name, "pragma_")):
			return d.errorAt(t, "the function %s() is not available, because the result must be reproducible; compute the value from the tables", t.text)
		}
	}
	return nil
}

// hasSeed reports whether the sampling clause at i has a seed: "10% (bernoulli, 42)" or "reservoir(10) REPEATABLE (42)".
func (list tokens) hasSeed(i int) bool {
	for _, t := range list[i+1:] {
		switch isNested := t.opener > i; {
		case t.is("REPEATABLE"), isNested && t.is(","):
			return true
		case !isNested && t.kind != numberToken && t.kind != parameterToken && !t.is("(", ".", "%", "PERCENT", "ROWS", "system", "bernoulli", "reservoir"):
			return false
		}
	}
	return false
}

// mayDefine reports whether a folded name may refer to a column or an alias.
func (d *database) mayDefine(name string) bool {
	for i, t := range d.tokens {
		if fold(t.text) == name && d.tokens.at(i-1).is("AS") {
			return true
		}
	}
	return slices.ContainsFunc(d.tables, func(t *table) bool { return t.Columns == nil || t.column(name) != nil })
}

// replaceParameters returns the query with a session variable in the place of each parameter, and adds their values to
// variables. Unlike DuckDB's own parameters, variables also work in PIVOT. Only numbers become part of the query's text,
// where the grammar requires a constant.
func (d *database) replaceParameters(variables map[string]string) (string, error) {
	var text strings.Builder
	names, end := slices.Sorted(maps.Keys(d.query.Parameters)), 0
	for i, t := range d.tokens {
		index := slices.Index(names, t.text)
		if t.kind != parameterToken || (index < 0 && d.tokens.at(i-1).is("[")) { // list[:n] is a slice.
			continue
		}
		if index < 0 {
			return "", d.unknownParameter(t)
		}
		var value any
		decoder := json.NewDecoder(bytes.NewReader(d.query.Parameters[t.text]))
		decoder.UseNumber()
		if err := decoder.Decode(&value); err != nil {
			return "", fmt.Errorf("parameter %s: %w", t.text, err)
		}
		variable := fmt.Sprintf("%s_%d", t.text, index) // The names of variables ignore case.
		variables[variable] = literalOf(value)
		replacement := "getvariable('" + variable + "')"
		items, isList := value.([]any)
		switch {
		case d.tokens.needsConstant(i):
			if number, ok := value.(json.Number); ok && number[0] != '-' {
				replacement = " " + number.String() + " "
			} else if reference, _ := value.(string); !strings.Contains(reference, "${") { // Otherwise it is not resolved yet.
				return "", d.errorAt(t, "the parameter %s is %s; set it to a number that is not negative", t.text, d.query.Parameters[t.text])
			}
		case isList && d.tokens.listsPivotValues(i):
			if len(items) == 0 {
				return "", d.errorAt(t, "the parameter %s is empty; list at least one value for the PIVOT", t.text)
			}
			elements := make([]string, len(items))
			for n := range items {
				elements[n] = fmt.Sprintf("%s[%d]", replacement, n+1)
			}
			replacement = "(" + strings.Join(elements, ", ") + ")"
		case isList && d.tokens.at(i-2).is("json_each") && d.tokens.at(i-1).is("(") && d.tokens.at(i+1).is(")"):
			// DuckDB's json_each returns JSON, in which a string keeps its quotes.
			t.start = d.tokens[i-2].start
			t.end = d.tokens[i+1].end
			replacement = "(SELECT unnest(" + replacement + ") AS value)"
		case d.tokens.at(i - 1).is("INTERVAL"):
			replacement = "(" + replacement + ")"
		}
		text.WriteString(d.query.Text[end:t.start] + replacement)
		end = t.end
	}
	last := len(d.query.Text)
	if i := slices.IndexFunc(d.tokens, func(t token) bool { return t.is(";") }); i >= 0 {
		last = d.tokens[i].start // DuckDB nests the query, and would not remove a semicolon that precedes a comment.
	}
	return text.String() + d.query.Text[end:last], nil
}

// needsConstant reports whether the token at i is where DuckDB accepts only a literal number: in a sampling clause, before
// PERCENT, or in a type such as DECIMAL(9, 2).
func (list tokens) needsConstant(i int) bool {
	opener := list[i].opener
	if list.at(i+1).is("PERCENT") || list.at(opener-1).is("DECIMAL", "NUMERIC", "VARCHAR", "REPEATABLE") {
		return true
	}
	for j := i - 1; j >= 0; j-- {
		switch t := list[j]; {
		case t.is("TABLESAMPLE") || (t.is("SAMPLE") && list.at(j-1).is("USING")):
			return t.opener == opener || t.opener == list.at(opener).opener
		case t.is(",") && t.opener == opener && opener >= 0 && j == opener+2: // (bernoulli, 42)
		case t.kind != numberToken && t.kind != parameterToken && !t.is("(", ".", "%", "PERCENT", "ROWS", "system", "bernoulli", "reservoir"):
			return false
		}
	}
	return false
}

// listsPivotValues reports whether the token at i follows "PIVOT t ON a IN" or "PIVOT (sum(x) FOR a IN".
func (list tokens) listsPivotValues(i int) bool {
	opener := list[i].opener
	var clauses []string
	for _, t := range list[opener+1 : i] {
		if t.opener == opener && t.is("PIVOT", "ON", "FOR", "JOIN", "USING", "SELECT", "WHERE", "BY") {
			clauses = append(clauses, fold(t.text))
		}
	}
	n := len(clauses)
	if n == 0 || !list.at(i-1).is("IN") {
		return false
	}
	return (clauses[n-1] == "for" && list.at(opener-1).is("PIVOT")) || (clauses[n-1] == "on" && slices.Contains(clauses, "pivot") && clauses[n-2] != "join")
}

func (d *database) unknownParameter(t token) error {
	return d.errorAt(t, "unknown parameter %q%s; set it under 'parameters'", t.text, humanize.Suggest(t.text, slices.Sorted(maps.Keys(d.query.Parameters))))
}

// literalOf returns a decoded JSON value as an expression for DuckDB. A string that is a date or a time gets that type,
// unless it is in a list with a string that is neither.
func literalOf(value any) string { return typedLiteral(value, !hasText(value)) }

// hasText reports whether a value is or contains a string that is not a date or time.
func hasText(value any) bool {
	if text, ok := value.(string); ok {
		_, isTime := parseMoment(text)
		return !isTime
	}
	items, _ := value.([]any)
	return slices.ContainsFunc(items, hasText)
}

func typedLiteral(value any, convertsTimes bool) string {
	switch value := value.(type) {
	case nil:
		return "NULL"
	case json.Number:
		if strings.ContainsAny(value.String(), ".eE") {
			return "CAST('" + value.String() + "' AS DOUBLE)"
		}
	case string:
		switch m, isTime := parseMoment(value); {
		case !isTime || !convertsTimes:
			return quoteString(value)
		case m.isInstant:
			return "TIMESTAMPTZ " + quoteString(m.at.Format(time.RFC3339Nano))
		case m.hasClock:
			return "TIMESTAMP " + quoteString(m.String())
		}
		return "DATE " + quoteString(value)
	case []any:
		items := make([]string, len(value))
		for i, item := range value {
			items[i] = typedLiteral(item, convertsTimes)
		}
		return "[" + strings.Join(items, ", ") + "]"
	case map[string]any:
		encoded, _ := json.Marshal(value) // It was decoded from JSON.
		return "CAST(" + quoteString(string(encoded)) + " AS JSON)"
	}
	return fmt.Sprint(value)
}

func quoteString(text string) string {
	return "'" + strings.NewReplacer("'", "''", "\x00", "' || chr(0) || '").Replace(text) + "'"
}
