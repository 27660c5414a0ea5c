package sqlquery

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/dataloader/sqlquery/sqlite"
	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/internal/text/formula"
)

// builtInFunctions are the functions of SQLite whose results depend only on their arguments. It is an allowlist, so
// that a function that a new version adds stays unavailable until it has been reviewed (SQ2).
const builtInFunctions = `
	abs ceil ceiling degrees floor max min mod pi radians round sign sqrt trunc
	coalesce if ifnull iif likelihood likely nullif typeof unlikely
	char concat concat_ws format glob hex instr length like lower ltrim octet_length printf quote replace rtrim
	soundex substr substring trim unhex unicode unistr upper
	date datetime julianday strftime time timediff unixepoch
	avg count group_concat string_agg sum total
	cume_dist dense_rank first_value lag last_value lead nth_value ntile percent_rank rank row_number
	-> ->> json json_array json_array_length json_extract json_group_array json_group_object json_insert json_object
	json_patch json_quote json_remove json_replace json_set json_type json_valid`

var allowedFunctions = func() map[string]bool {
	allowed := map[string]bool{"stddev": true, "variance": true}
	for name := range strings.FieldsSeq(builtInFunctions) {
		allowed[name] = true
	}
	for _, f := range scalarFunctions() {
		allowed[f.Name] = true
	}
	return allowed
}()

const (
	randomAdvice = "random numbers are not available, because the result must be reproducible; for a sample, write hash(id) % 100 < 10"
	partAdvice   = "SQLite has no such function; write CAST(strftime('%m', at) AS INTEGER), with %Y, %m, %d, %H or %w"
)

// functionAdvice explains the absence of functions that users expect.
var functionAdvice = map[string]string{
	"random": randomAdvice, "randomblob": randomAdvice, "rand": randomAdvice,
	"now": clockAdvice, "current_date": clockAdvice, "current_time": clockAdvice, "current_timestamp": clockAdvice,
	"year": partAdvice, "month": partAdvice, "day": partAdvice, "hour": partAdvice, "date_part": partAdvice,
	"date_trunc": "SQLite has no such function; write date(at), or date(at, 'start of month')",
	"date_diff":  dateAdvice, "datediff": dateAdvice, "date_add": dateAdvice, "dateadd": dateAdvice,
	"greatest":    "write coalesce(max(a, b), a, b), because max(a, b) is NULL if either is, " + engineAdvice,
	"least":       "write coalesce(min(a, b), a, b), because min(a, b) is NULL if either is, " + engineAdvice,
	"stddev_samp": "write stddev(x)", "var_samp": "write variance(x)",
	"median": "SQLite has no such function; docs/guides/sqlite.md has a query for it",
}

// defineFunctions adds Weir's functions and collation to a connection.
func defineFunctions(conn *sqlite.Conn) error {
	err := errors.Join(
		conn.DefineCollation(timeCollation, compareTimes),
		conn.DefineAggregate("variance", func() sqlite.Accumulator { return newSpread(false) }),
		conn.DefineAggregate("stddev", func() sqlite.Accumulator { return newSpread(true) }),
	)
	for _, f := range scalarFunctions() {
		err = errors.Join(err, conn.Define(f))
	}
	return err
}

// scalarFunctions returns the functions for one connection. The mathematical ones replace those of SQLite, whose last
// bits depend on the platform.
func scalarFunctions() []sqlite.Function {
	zones := make(zoneCache)
	return []sqlite.Function{
		{Name: "hash", Arity: -1, Call: hash},
		{Name: "to_local", Arity: 2, Call: zones.convert(toLocal)},
		{Name: "to_utc", Arity: 2, Call: zones.convert(toUTC)},
		monadic("exp", formula.Exp), monadic("ln", ln), monadic("log", log10), monadic("log10", log10), monadic("log2", log2),
		dyadic("log", logBase), dyadic("pow", formula.Pow), dyadic("power", formula.Pow),
		monadic("sin", sin), monadic("cos", cos), monadic("tan", func(x float64) float64 { return sin(x) / cos(x) }),
		monadic("asin", func(x float64) float64 { return atan2(x, cathetus(x)) }),
		monadic("acos", func(x float64) float64 { return atan2(cathetus(x), x) }),
		monadic("atan", atan), dyadic("atan2", atan2),
	}
}

func monadic(name string, f func(x float64) float64) sqlite.Function {
	return numeric(name, 1, func(x, _ float64) float64 { return f(x) })
}

func dyadic(name string, f func(x, y float64) float64) sqlite.Function { return numeric(name, 2, f) }

// numeric wraps a function of numbers. Its result is NULL if an argument is NULL or outside its domain.
func numeric(name string, arity int, f func(x, y float64) float64) sqlite.Function {
	return sqlite.Function{Name: name, Arity: arity, Call: func(args []sqlite.Value) (sqlite.Value, error) {
		var x [2]float64
		for i, v := range args {
			var ok bool
			if x[i], ok = v.Number(); !ok || math.IsInf(x[i], 0) {
				return sqlite.Value{}, notFinite(v)
			}
		}
		return sqlite.RealOf(f(x[0], x[1])), nil
	}}
}

// notFinite returns the error for an argument that is not a finite number, or nil for NULL.
func notFinite(v sqlite.Value) error {
	if v.Class == sqlite.Null {
		return nil
	}
	return fmt.Errorf("%s is not a finite number; filter it out, or convert it with CAST(x AS REAL)", quote(v))
}

// hash returns a non-negative integer that depends only on the text of its arguments. Samples depend on it, so it must
// never change.
func hash(args []sqlite.Value) (sqlite.Value, error) {
	var key []byte
	for _, v := range args {
		text := spell(v)
		key = fmt.Appendf(key, "%d:%s", len(text), text)
	}
	return sqlite.IntegerOf(int64(xxhash.Sum64(key) >> 1)), nil
}

// zoneCache holds the time zones that a query has used.
type zoneCache map[string]*time.Location

// convert returns a function of a time and the name of a zone.
func (zones zoneCache) convert(f func(moment, *time.Location) time.Time) func([]sqlite.Value) (sqlite.Value, error) {
	return func(args []sqlite.Value) (v sqlite.Value, err error) {
		if args[0].Class == sqlite.Null || args[1].Class == sqlite.Null {
			return v, nil
		}
		m, ok := parseMoment(args[0].Text)
		if !ok {
			return v, fmt.Errorf("%s is not a time; write one such as '2026-03-01 12:00:00'", quote(args[0]))
		}
		name := spell(args[1])
		if zones[name] == nil {
			if zones[name], err = datetime.Zone(name); err != nil {
				return v, err
			}
		}
		return sqlite.TextOf(f(m, zones[name]).Format(timeLayout)), nil
	}
}

func toLocal(m moment, zone *time.Location) time.Time { return m.at.In(zone) }

// toUTC interprets a local time with the offset that applied before any change of the clocks near it. A repeated time
// is therefore its first occurrence, and a skipped one moves forward. time.Date leaves both unspecified.
func toUTC(m moment, zone *time.Location) time.Time {
	if m.isInstant {
		return m.at
	}
	offsetAt := func(t time.Time) time.Duration {
		_, seconds := t.In(zone).Zone()
		return time.Duration(seconds) * time.Second
	}
	before, after := offsetAt(m.at.Add(-24*time.Hour)), offsetAt(m.at.Add(24*time.Hour))
	if offsetAt(m.at.Add(-before)) != before && offsetAt(m.at.Add(-after)) == after {
		return m.at.Add(-after)
	}
	return m.at.Add(-before)
}

// spread accumulates the sample variance. Its sums are exact, so the result does not depend on the order of the values,
// and a large value that has left a window leaves no rounding error behind.
type spread struct {
	isRoot       bool
	count        int64
	sum, squares big.Float
	x, square    big.Float // scratch space
}

// exactBits covers the squares of all float64 values. A big.Float stores only the bits that it needs.
const exactBits = 4400

func newSpread(isRoot bool) *spread {
	s := &spread{isRoot: isRoot}
	for _, f := range []*big.Float{&s.sum, &s.squares, &s.x, &s.square} {
		f.SetPrec(exactBits)
	}
	return s
}

// load sets x and square, and reports whether v is a finite number.
func (s *spread) load(v sqlite.Value) bool {
	switch {
	case v.Class == sqlite.Integer:
		s.x.SetInt64(v.Int)
	case v.Class == sqlite.Real && !math.IsInf(v.Float, 0):
		s.x.SetFloat64(v.Float)
	default:
		return false
	}
	s.square.Mul(&s.x, &s.x)
	return true
}

func (s *spread) Add(v sqlite.Value) error {
	if !s.load(v) {
		return notFinite(v)
	}
	s.count++
	s.sum.Add(&s.sum, &s.x)
	s.squares.Add(&s.squares, &s.square)
	return nil
}

func (s *spread) Remove(v sqlite.Value) {
	if s.load(v) {
		s.count--
		s.sum.Sub(&s.sum, &s.x)
		s.squares.Sub(&s.squares, &s.square)
	}
}

// Result returns (n Σx² − (Σx)²) / (n (n − 1)), or its root.
func (s *spread) Result() sqlite.Value {
	if s.count < 2 {
		return sqlite.Value{}
	}
	s.x.Mul(s.x.SetInt64(s.count), &s.squares)
	numerator, _ := s.x.Sub(&s.x, s.square.Mul(&s.sum, &s.sum)).Float64()
	variance := numerator / float64(s.count) / float64(s.count-1)
	if s.isRoot {
		return sqlite.RealOf(math.Sqrt(variance))
	}
	return sqlite.RealOf(variance)
}
