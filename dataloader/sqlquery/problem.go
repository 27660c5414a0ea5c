package sqlquery

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/dataloader/sqlquery/sqlite"
	"github.com/weir-ml/weir/internal/humanize"
)

// Error is a mistake in a query.
type Error struct {
	// Problem states the mistake and how to fix it.
	Problem string
	// Start and End delimit its bytes in the query. They are equal if its position is unknown.
	Start, End int

	query string
}

func (e *Error) Error() string {
	if e.Start == e.End {
		return "query: " + e.Problem
	}
	before := e.query[:e.Start]
	lineStart := strings.LastIndexByte(before, '\n') + 1
	return fmt.Sprintf("query, line %d, column %d: %s", strings.Count(before, "\n")+1, utf8.RuneCountInString(before[lineStart:])+1, e.Problem)
}

func (d *database) errorAt(t token, format string, args ...any) *Error {
	return &Error{Problem: fmt.Sprintf(format, args...), Start: t.start, End: t.end, query: d.query.Text}
}

// find returns the first token that is the given name, or the zero token.
func (d *database) find(name string) token {
	return d.tokens.at(slices.IndexFunc(d.tokens, func(t token) bool { return t.isName() && fold(t.text) == fold(name) }))
}

const (
	onlySelect  = "only a single SELECT is allowed, optionally with WITH; its result is the step's table"
	clockAdvice = "the current time is not available, because the result must be reproducible; " +
		"pass the run's time as a parameter, such as parameters: {now: \"${run.time}\"}, and write :now"
	dateAdvice = "write date(at, '-7 days') to shift a time, and unixepoch(a) - unixepoch(b) for the seconds between two"
)

// dialectAdvice has the equivalents of constructs from other databases, by the token at which SQLite stops.
var dialectAdvice = map[string]string{
	"qualify":  "SQLite has no QUALIFY, so compute the window function in a subquery and filter its result",
	"interval": dateAdvice,
	"ilike":    "LIKE already ignores the case of ASCII letters; for other letters, set 'engine: duckdb'",
	"extract":  "write CAST(strftime('%H', at) AS INTEGER) for a part of a time",
	"exclude":  "SQLite has no SELECT * EXCLUDE, so list the columns",
	"top":      "write LIMIT at the end of the query",
	":":        "write CAST(round(x) AS INTEGER) instead of x::integer, and CAST(x AS REAL) instead of x::double",
	"date":     "write a date as a plain string, such as '2026-03-01'",
}

// explain adds a position and a suggestion to an error from SQLite. offsets is false for errors whose offset does not
// refer to the query as it was written.
func (d *database) explain(err error, offsets bool) error {
	if errors.Is(err, sqlite.ErrClock) {
		return d.errorAt(d.findString("now"), "%s", clockAdvice)
	}
	if e, ok := errors.AsType[*sqlite.TypeError](err); ok {
		return d.explainMisuse(e)
	}
	e, ok := errors.AsType[*sqlite.Error](err)
	if !ok || e.System {
		return err
	}
	index := -1
	if offsets && e.Offset >= 0 {
		index = slices.IndexFunc(d.tokens, func(t token) bool { return t.end > e.Offset })
	}
	at := d.tokens.at(index)
	problem, subject, _ := strings.Cut(e.Message, ": ")
	subject, _, isQuoted := strings.Cut(subject, " - should this be")
	name := strings.Trim(subject[strings.LastIndexByte(subject, '.')+1:], `"`)
	if index < 0 {
		at = d.find(name)
	}
	switch {
	case problem == "no such table":
		return d.errorAt(at, "unknown table %q%s; the query can read only the tables under 'tables'", subject, humanize.Suggest(name, d.tableNames()))
	case problem == "no such column":
		advice := humanize.Suggest(name, d.columnNames())
		if slices.Contains(d.columnNames(), name) {
			advice = "; check the table or alias that it belongs to"
		} else if isQuoted {
			advice += "; a string takes single quotes"
		}
		return d.errorAt(at, "unknown column %q%s", strings.Trim(subject, `"`), advice)
	case problem == "no such function":
		return d.unknownFunction(at, name)
	case problem == "ambiguous column name":
		return d.errorAt(at, "several tables have a column %q; write TABLE.%s", name, name)
	case e.Message == "local time unavailable":
		return d.errorAt(d.findString("localtime", "utc"), "the machine's time zone is not available, because the result must be reproducible; "+
			"write to_local(at, 'Europe/Berlin') or to_utc(at, 'Europe/Berlin')")
	case e.Message == "incomplete input":
		return d.errorAt(d.tokens.at(len(d.tokens)-1), "syntax error: the query ends too early; check for an unclosed parenthesis")
	case e.Message == "integer overflow":
		return d.errorAt(token{}, "integer overflow: a result exceeds 64 bits; use total() instead of sum() for a floating-point sum")
	case e.Message == "string or blob too big":
		return d.errorAt(token{}, "a value or a row exceeds %s; shorten it, or aggregate smaller groups", humanize.Bytes(sqlite.MaxValueBytes))
	case index >= 0 && (subject == "syntax error" || problem == "unrecognized token"):
		return d.errorAt(at, "syntax error at %.40q; %s", d.query.Text[at.start:at.end], d.syntaxAdvice(index))
	}
	return d.errorAt(at, "%s", e.Message)
}

// explainMisuse describes a value that the query used as if it had another type (SQ5).
func (d *database) explainMisuse(e *sqlite.TypeError) error {
	const declareAdvice = "declare the column's type under read: {TABLE: {types: ..., missing_values: ...}}"
	v := e.Values[0]
	_, isTime := parseMoment(v.Text)
	switch {
	case e.Misuse == sqlite.RangeOfText:
		return d.errorAt(token{}, "a RANGE with an offset needs a number, but got %s; "+
			"for a time, write ORDER BY unixepoch(at), and the offset in seconds", quote(v))
	case e.Misuse == sqlite.NotTime:
		var args []string
		for _, arg := range e.Values {
			args = append(args, quote(arg))
		}
		advice := "check the format and the modifiers, add 'unixepoch' after a number of seconds, or " + declareAdvice
		if e.Operation == "strftime" && isTime {
			advice = "the format comes first, as in strftime('%Y-%m', at)"
		}
		return d.errorAt(token{}, "%s(%s) is not a time; %s", e.Operation, strings.Join(args, ", "), advice)
	case e.Misuse == sqlite.NotNumber && isTime:
		return d.errorAt(token{}, "%s needs a number, but got the time %s; %s", e.Operation, quote(v), dateAdvice)
	case e.Misuse == sqlite.NotNumber:
		return d.errorAt(token{}, "%s needs a number, but got %s; exclude such values with CASE, or %s", e.Operation, quote(v), declareAdvice)
	case v.Class != sqlite.Text:
		return d.errorAt(token{}, "the number %s is compared with a string; write it in single quotes, convert one side with CAST, or %s",
			quote(v), declareAdvice)
	case formOf(v.Text) == booleanForm:
		return d.errorAt(token{}, "the string %s is compared with a boolean or a number; write TRUE or FALSE without quotes", quote(v))
	}
	return d.errorAt(token{}, "the string %s is compared with a number; convert one side with CAST, or %s", quote(v), declareAdvice)
}

func (d *database) syntaxAdvice(index int) string {
	for i := index; i >= max(index-3, 0); i-- { // SQLite takes an unknown keyword for a name, and stops after it.
		t := d.tokens[i]
		if t.is("date") && d.tokens.at(i+1).kind != stringToken {
			continue
		}
		if advice := dialectAdvice[fold(t.text)]; advice != "" && t.kind != stringToken {
			return advice
		}
	}
	if t := d.tokens.at(index); t.kind == wordToken && slices.Contains(d.columnNames(), t.text) {
		return "if this is the column, write it in double quotes"
	}
	return "check the text before it against SQLite's dialect, " + engineAdvice
}

func (d *database) findString(values ...string) token {
	return d.tokens.at(slices.IndexFunc(d.tokens, func(t token) bool { return t.kind == stringToken && slices.Contains(values, fold(t.text)) }))
}

func (d *database) unknownFunction(at token, name string) error {
	if advice := functionAdvice[fold(name)]; advice != "" {
		return d.errorAt(at, "%s(): %s", name, advice)
	}
	advice := "; docs/guides/sqlite.md lists the functions"
	if closest := humanize.Closest(name, slices.Sorted(maps.Keys(allowedFunctions))); closest != "" {
		advice = fmt.Sprintf(" (did you mean %q?)", closest)
	}
	return d.errorAt(at, "the function %s() is not available%s", name, advice)
}

// checkPitfalls rejects constructs that SQLite accepts, but whose result is not the one that other databases give.
func (d *database) checkPitfalls() error {
	for i, t := range d.tokens {
		text := d.query.Text[t.start:]
		switch {
		case t.kind == numberToken && matches(text, "0000-00-00"):
			t.end = t.start + len("0000-00-00")
			return d.errorAt(t, "%s is a subtraction; write the date in single quotes, or pass it under 'parameters'", text[:t.end-t.start])
		case t.is("ASOF", "SEMI", "ANTI", "POSITIONAL") && d.tokens.at(i+1).is("JOIN", "LEFT") && !d.tokens.at(i-1).is("AS", "FROM", "JOIN"):
			// SQLite would take the word for an alias, and run an ordinary join.
			return d.errorAt(t, "SQLite has no %s JOIN; use a correlated subquery, as docs/guides/sqlite.md shows, or set 'engine: duckdb'",
				strings.ToUpper(t.text))
		case !d.tokens.at(i-1).is("AS") || !d.tokens.at(t.opener-1).is("CAST"):
		case t.is("date", "datetime", "time", "timestamp", "timestamptz"):
			return d.errorAt(t, "CAST to %s yields a number in SQLite; write date(x), time(x) or datetime(x)", t.text)
		case t.is("bool", "boolean"):
			return d.errorAt(t, "SQLite has no CAST to %s; write x != 0, and declare the column as boolean under 'types'", t.text)
		case t.is("string", "uuid", "json"):
			return d.errorAt(t, "CAST to %s yields a number in SQLite; write CAST(x AS TEXT)", t.text)
		case t.is("decimal", "numeric"):
			return d.errorAt(t, "CAST to %s neither rounds nor prevents integer division in SQLite; write CAST(x AS REAL) or round(x, 2)", t.text)
		}
	}
	return nil
}

// warnOfZones warns about times with an offset that are probably compared with local times. The check relies on names,
// which a subquery can redefine, so it only warns and never fails the query.
func (d *database) warnOfZones() {
	columns := make(map[string]Type)
	for c := range d.usedColumns() {
		if c.isChronological {
			columns[fold(c.name)] = c.timeType
		}
	}
	var last token // the latest mention of a time column
	for i, t := range d.tokens {
		var m moment
		switch _, isTime := columns[fold(t.text)]; {
		case t.kind == parameterToken:
			m = d.timeParameters[t.text]
		case t.kind == stringToken:
			if parsed, ok := parseMoment(t.text); ok {
				m = parsed
			}
		case isTime && t.isName() && !d.tokens.at(i+1).is("(", "."):
			last = t
		}
		if m.offset != 0 && last.kind != noToken && !columns[fold(last.text)].Instant && !d.tokens.has("to_local", "to_utc") {
			d.warnAt(t, "%s has an offset but the column %s has no time zone, so the column is taken to be in UTC; "+
				"if it holds local times, compare it with to_local(TIME, 'Europe/Berlin')", d.query.Text[t.start:t.end], last.text)
		}
	}
}

func (d *database) warnAt(t token, format string, args ...any) {
	d.host.Warnf("%v", d.errorAt(t, format, args...))
}
