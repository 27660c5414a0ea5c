package sqlquery

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader/sqlquery/sqlite"
	"github.com/weir-ml/weir/internal/edition"
)

// SQLite computes some expressions differently from DuckDB and PostgreSQL. The results of these expressions must not
// change, so the step only warns about them. The warnings are based on tokens and on the loaded values, so an alias can
// cause or hide a warning.

const (
	engineAdvice   = "or set 'engine: duckdb'"
	negativeDigits = "round() ignores negative digits in SQLite; write round(x / 10.0) * 10, " + engineAdvice
)

var (
	integerFunctions  = strings.Fields("count length instr unixepoch strftime hash row_number rank dense_rank ntile sign unicode")
	roundingFunctions = strings.Fields("round floor ceil ceiling trunc")
	realFunctions     = strings.Fields(`avg total stddev variance julianday percent_rank cume_dist sqrt pow power exp ln log log2 log10 mod pi
		sin cos tan asin acos atan atan2 degrees radians round real double float json_extract`)
	// operandEnders are the keywords that can precede a parenthesis without being a function.
	operandEnders = strings.Fields("SELECT DISTINCT WHERE HAVING ON BY AND OR NOT CASE WHEN THEN ELSE BETWEEN IS LIMIT")
)

// warnOfDifferences warns of the expressions whose result probably differs from that of other databases.
func (d *database) warnOfDifferences() {
	list := d.tokens
	for i, t := range list {
		var args []span
		if t.kind == wordToken && list.at(i+1).is("(") {
			args = list.arguments(i + 1)
		}
		switch {
		case t.is("CAST") && len(args) == 1:
			operand := span{args[0].from, args[0].to - 2}
			isCall := list.at(operand.from).is(roundingFunctions...) && list.closer(operand.from+1) == operand.to-1
			isRounded := isCall && len(list.arguments(operand.from+1)) == 1
			if strings.Contains(fold(list.at(args[0].to-1).text), "int") && !isRounded && d.estimate(operand).isReal {
				d.warnAt(t, "CAST to an integer truncates in SQLite, whereas other databases round; apply round() or trunc() first, %s", engineAdvice)
			}
		case t.is("round") && len(args) == 2 && d.isNegative(args[1]):
			d.warnAt(t, "%s", negativeDigits)
		case t.is("max", "min") && len(args) > 1 && !list.at(t.opener-1).is("coalesce", "ifnull") && d.estimate(span{i + 2, list.closer(i + 1)}).isNullable:
			d.warnAt(t, "%s() of several values is NULL if one of them is, unlike greatest() and least(); write coalesce(%[1]s(a, b), a, b), %[2]s",
				t.text, engineAdvice)
		case t.is("date", "datetime", "unixepoch", "julianday", "strftime"):
			d.warnOfMonths(args)
		case t.is("+", "-", "*", "/", "%"):
			d.warnOfArithmetic(i)
		}
	}
}

// checkRounding rejects round() with a negative constant as its digits, for which no query can intend SQLite's result.
func (d *database) checkRounding() error {
	if !d.query.Edition.Has(edition.NegativeDigits) {
		return nil
	}
	for i, t := range d.tokens {
		if t.kind != wordToken || !t.is("round") || !d.tokens.at(i+1).is("(") {
			continue
		}
		if args := d.tokens.arguments(i + 1); len(args) == 2 && d.isNegativeConstant(args[1]) {
			return d.errorAt(t, "%s", negativeDigits)
		}
	}
	return nil
}

func (d *database) isNegativeConstant(s span) bool {
	last := d.tokens.at(s.to - 1)
	isParameter := s.to-s.from == 1
	isLiteral := s.to-s.from == 2 && last.kind == numberToken && last.text != "0"
	return (isParameter || isLiteral) && d.isNegative(s)
}

// computesWith reports whether the query names a column and has arithmetic, as opposed to only copying or comparing it.
func (d *database) computesWith(c *column) bool {
	return d.find(c.name).kind != noToken && d.tokens.has("+", "-", "*", "/", "%", "CAST", "round", "sum", "total", "avg")
}

func (d *database) isNegative(s span) bool {
	t := d.tokens.at(s.from)
	x, _ := d.parameters[t.text].Number()
	return t.is("-") || (t.kind == parameterToken && x < 0)
}

// warnOfMonths warns of a modifier that adds months or years to a day that the resulting month may not have.
func (d *database) warnOfMonths(args []span) {
	for n, arg := range args {
		t := d.tokens.at(arg.to - 1)
		text := fold(t.text)
		if t.kind == parameterToken {
			text = fold(d.parameters[t.text].Text)
		} else if t.kind != stringToken {
			continue
		}
		if text == "start of month" || text == "start of year" {
			return
		}
		unit := strings.TrimSuffix(text, "s")
		isResolved := n+1 < len(args) && slices.Contains([]string{"floor", "ceiling"}, fold(d.tokens.at(args[n+1].from).text))
		if !isResolved && (strings.HasSuffix(unit, " month") || strings.HasSuffix(unit, " year")) {
			d.warnAt(t, "SQLite carries surplus days over, so January 31 plus one month is in March; add the modifier 'floor' after it, %s", engineAdvice)
		}
	}
}

func (d *database) warnOfArithmetic(i int) {
	t, before, after := d.tokens[i], d.tokens.termBefore(i), d.tokens.operandAfter(i)
	if before.from == before.to || after.from == after.to { // It is a sign, or the * of a SELECT.
		return
	}
	switch a, b := d.estimate(before), d.estimate(after); {
	case a.isReal || b.isReal:
		if t.is("%") {
			d.warnAt(t, "%% truncates both operands to integers in SQLite; write mod(a, b), %s", engineAdvice)
		}
	case t.is("/") && !d.tokens.at(t.opener-1).is("trunc"):
		d.warnAt(t, "/ drops the remainder of integers in SQLite; write 1.0 * a / b to keep it or trunc(a / b) to drop it, %s", engineAdvice)
	case t.is("*") && float64(a.largest*b.largest) >= 1<<63, t.is("+", "-") && a.largest+b.largest > 1<<63:
		d.warnAt(t, "%s can exceed 64 bits, and SQLite then continues with a rounded float; reduce the operands first, %s", t.text, engineAdvice)
	}
}

// estimate describes the values that an expression can have.
type estimate struct {
	isReal, isNullable bool
	// largest is the greatest magnitude of its integers, or 0 if that is unknown.
	largest float64
}

func (e *estimate) add(part estimate) {
	*e = estimate{e.isReal || part.isReal, e.isNullable || part.isNullable, max(e.largest, part.largest)}
}

func (d *database) estimate(s span) estimate { return d.estimateParts(s, make(map[string]bool)) }

// estimateParts combines the estimates of an expression's parts. seen has the aliases that it has already expanded.
func (d *database) estimateParts(s span, seen map[string]bool) (e estimate) {
	list := d.tokens
	for i := s.from; i < s.to; i++ {
		t, isCall := list[i], list.at(i+1).is("(")
		switch {
		case t.kind == numberToken:
			x, err := strconv.ParseFloat(t.text, 64)
			e.add(estimate{isReal: list.at(i-1).is(".") || list.at(i+1).is(".") || (strings.ContainsAny(t.text, "eE") && !strings.ContainsAny(t.text, "xX"))})
			if err == nil {
				e.add(estimate{largest: x})
			}
		case t.kind == parameterToken:
			e.add(estimateOf(d.parameters[t.text]))
		case t.is("%") && list.at(i+1).kind == numberToken && i+2 == s.to-1 && list.at(s.from).is("(") && list.closer(s.from) == s.to-1:
			e.largest = 0 // The modulus bounds it.
		case isCall && t.is("OVER", "FILTER"):
			i = list.closer(i + 1)
		case isCall && t.is(integerFunctions...), isCall && t.is("CAST") && strings.Contains(fold(list.at(list.closer(i+1)-1).text), "int"):
			i = list.closer(i + 1)
			if t.is("hash") {
				e.add(estimate{largest: 1 << 63})
			}
		case isCall && t.is("coalesce", "ifnull"):
			inner := d.estimateParts(span{i + 1, min(list.closer(i+1), s.to)}, seen)
			inner.isNullable, i = false, list.closer(i+1)
			e.add(inner)
		case t.is(realFunctions...) && (isCall || list.at(i-1).is("AS")):
			e.add(estimate{isReal: true})
		case t.is("NULL"), isCall && t.is("lag", "lead", "nullif"):
			e.add(estimate{isNullable: true})
		case t.isName() && !isCall && !seen[fold(t.text)]:
			e.add(d.estimateName(fold(t.text), seen))
		}
	}
	return e
}

// estimateName returns the estimate for a column, or else for an alias.
func (d *database) estimateName(name string, seen map[string]bool) estimate {
	list := d.tokens
	for c := range d.usedColumns() {
		if fold(c.name) == name {
			e := c.estimate
			e.isNullable = e.isNullable || list.has("LEFT", "RIGHT", "FULL")
			return e
		}
	}
	seen[name] = true
	for i, t := range list {
		if len(t.text) == len(name) && list.at(i-1).is("AS") && fold(t.text) == name {
			from := i - 1
			for from > t.opener+1 && (list[from-1].opener != t.opener || !list[from-1].is(",", "SELECT", "FROM", "JOIN")) {
				from--
			}
			return d.estimateParts(span{from, i - 1}, seen)
		}
	}
	return estimate{}
}

func estimateOf(v sqlite.Value) estimate {
	return estimate{isReal: v.Class == sqlite.Real, isNullable: v.Class == sqlite.Null, largest: math.Abs(float64(v.Int))}
}

// span is the range of tokens [from, to).
type span struct{ from, to int }

// closer returns the index of the parenthesis that closes the one at opener. If it is never closed, closer returns the
// index of the last token.
func (list tokens) closer(opener int) int {
	for i := opener + 1; i < len(list); i++ {
		if list[i].opener == opener && list[i].is(")") {
			return i
		}
	}
	return len(list) - 1
}

// arguments returns the expressions in the parentheses that start at opener.
func (list tokens) arguments(opener int) (args []span) {
	from, end := opener+1, list.closer(opener)
	for i := from; i <= end; i++ {
		if i == end || (list[i].opener == opener && list[i].is(",")) {
			args, from = append(args, span{from, i}), i+1
		}
	}
	return args
}

// termBefore returns the left operand of the operator at i, with the factors that precede it.
func (list tokens) termBefore(i int) span {
	from := i
	for needsOperand := true; ; {
		switch t := list.at(from - 1); {
		case needsOperand && t.is(")") && t.opener >= 0:
			from = t.opener
			name := list.at(from - 1)
			if name.kind == wordToken && !name.is(operandEnders...) {
				from--
			}
			needsOperand = name.is("OVER", "FILTER")
		case needsOperand && t.kind != noToken && t.kind != symbolToken && !t.is(operandEnders...):
			from, needsOperand = from-1, false
		case !needsOperand && t.is("*", "/", "%", ".", "OVER"), from == i && t.is(".") && list.at(from-2).kind == numberToken:
			from, needsOperand = from-1, true
		default:
			return span{from, i}
		}
	}
}

// operandAfter returns the right operand of the operator at i.
func (list tokens) operandAfter(i int) span {
	to := i + 1
	for list.at(to).is("-", "+", ".") {
		to++
	}
	if t := list.at(to); t.kind != noToken && t.kind != symbolToken {
		for to++; list.at(to).is("."); {
			to += 2
		}
	}
	if list.at(to).is("(") {
		to = list.closer(to) + 1
	}
	return span{i + 1, min(to, len(list))}
}
