package formula

import (
	"math"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/text/datetime"
)

// Pseudo-kinds for function parameters.
const (
	anyKind  Kind = 100 + iota
	sameKind      // same type as the other sameKind arguments and the result
)

// function describes a built-in function.
type function struct {
	usage            string // usage, for error messages
	minArgs, maxArgs int    // number of arguments
	params           []Kind // parameter types; the last one repeats
	result           Kind   // 0 for sameKind
	// apply computes a scalar function. It receives missing arguments only if acceptsMissing is set.
	apply          func(arguments []Value) Value
	acceptsMissing bool
	// isAggregate marks a function that Totals computes over many records. scalar is the overload of the same name that
	// takes several arguments from one record.
	isAggregate bool
	scalar      *function
	// evalTime computes a date or time function. isCast marks the casts that only typed formulas have.
	evalTime func(at time.Time) Value
	isCast   bool
}

// variadic is the argument limit of variadic functions.
const variadic = 100

func numberFunc(usage string, f func(x float64) float64) function {
	apply := func(a []Value) Value { return number(f(a[0].Number)) }
	return function{usage: usage, minArgs: 1, maxArgs: 1, params: []Kind{Number}, result: Number, apply: apply}
}

func stringFunc(usage string, f func(text string) string) function {
	apply := func(a []Value) Value { return Value{Text: f(a[0].Text), Is: true} }
	return function{usage: usage, minArgs: 1, maxArgs: 1, params: []Kind{Text}, result: Text, apply: apply}
}

func timeFunc(usage string, f func(at time.Time) float64) function {
	ofTime := func(at time.Time) Value { return number(f(at)) }
	return function{usage: usage, minArgs: 1, maxArgs: 1, params: []Kind{Text}, result: Number, evalTime: ofTime, apply: func(a []Value) Value {
		at, err := datetime.Parse(a[0].Text, datetime.Plain)
		if err != nil {
			return Value{}
		}
		return ofTime(at.In(time.UTC))
	}}
}

func aggregateFunc(usage string, minArgs, maxArgs int, param, result Kind) function {
	return function{usage: usage, minArgs: minArgs, maxArgs: maxArgs, params: []Kind{param}, result: result, isAggregate: true}
}

// number returns x as a Value, which is missing if x is not finite.
func number(x float64) Value { return Value{Number: x, Is: !math.IsNaN(x) && !math.IsInf(x, 0)} }

func boolean(b bool) Value {
	if b {
		return Value{Number: 1, Is: true}
	}
	return Value{Is: true}
}

func ifElse(a []Value) Value {
	switch {
	case !a[0].Is:
		return a[0]
	case a[0].Number != 0:
		return a[1]
	}
	return a[2]
}

// functions maps names to the built-in functions.
var functions = map[string]function{
	"abs": numberFunc("abs(x)", math.Abs), "floor": numberFunc("floor(x)", math.Floor),
	"ceil": numberFunc("ceil(x)", math.Ceil), "sqrt": numberFunc("sqrt(x)", math.Sqrt),
	"log":   numberFunc("log(x)", func(x float64) float64 { return viaFloat32(kernel.Log, x) }),
	"exp":   numberFunc("exp(x)", func(x float64) float64 { return viaFloat32(kernel.Exp, x) }),
	"round": {usage: "round(x) or round(x, decimals)", minArgs: 1, maxArgs: 2, params: []Kind{Number}, result: Number, apply: round},

	"lower": stringFunc("lower(text)", strings.ToLower), "upper": stringFunc("upper(text)", strings.ToUpper),
	"trim": stringFunc("trim(text)", strings.TrimSpace),
	"length": {
		usage: "length(text)", minArgs: 1, maxArgs: 1, params: []Kind{Text}, result: Number,
		apply: func(a []Value) Value { return number(float64(len([]rune(a[0].Text)))) },
	},
	"replace": {usage: "replace(text, old, new)", minArgs: 3, maxArgs: 3, params: []Kind{Text}, result: Text, apply: func(a []Value) Value {
		return Value{Text: strings.ReplaceAll(a[0].Text, a[1].Text, a[2].Text), Is: true}
	}},
	"part": {usage: `part(text, separator, number), where parts are numbered from 1`, minArgs: 3, maxArgs: 3, params: []Kind{Text, Text, Number}, result: Text, apply: part},

	"minute":    timeFunc("minute(time)", func(at time.Time) float64 { return float64(at.Minute()) }),
	"hour":      timeFunc("hour(time)", func(at time.Time) float64 { return float64(at.Hour()) }),
	"day":       timeFunc("day(time)", func(at time.Time) float64 { return float64(at.Day()) }),
	"weekday":   timeFunc("weekday(time)", func(at time.Time) float64 { return float64(at.Weekday()) }),
	"month":     timeFunc("month(time)", func(at time.Time) float64 { return float64(at.Month()) }),
	"year":      timeFunc("year(time)", func(at time.Time) float64 { return float64(at.Year()) }),
	"dayofyear": timeFunc("dayofyear(time)", func(at time.Time) float64 { return float64(at.YearDay()) }),
	"seconds":   timeFunc("seconds(time)", func(at time.Time) float64 { return float64(at.Unix()) + float64(at.Nanosecond())/1e9 }),

	"time": {usage: "time(x) or time(x, DMY)", minArgs: 1, maxArgs: 1, params: []Kind{Text}, result: Text, evalTime: isoTime, isCast: true},
	"text": {usage: "text(x)", minArgs: 1, maxArgs: 1, params: []Kind{Text}, result: Text, isCast: true, apply: func(a []Value) Value {
		return Field(a[0].Text, textCast)
	}},

	"if": {usage: "if(condition, value, otherwise)", minArgs: 3, maxArgs: 3, params: []Kind{Truth, sameKind}, acceptsMissing: true, apply: ifElse},
	"missing": {usage: "missing(x)", minArgs: 1, maxArgs: 1, params: []Kind{anyKind}, result: Truth, acceptsMissing: true, apply: func(a []Value) Value {
		if a[0].err != nil {
			return a[0]
		}
		return boolean(!a[0].Is)
	}},
	"coalesce": {usage: "coalesce(x, otherwise)", minArgs: 2, maxArgs: variadic, params: []Kind{sameKind}, acceptsMissing: true, apply: func(a []Value) Value {
		for _, value := range a {
			if value.Is || value.err != nil {
				return value
			}
		}
		return Value{}
	}},
	"column": {usage: `column("column name")`, minArgs: 1, maxArgs: 0, params: []Kind{Text}},

	"count": aggregateFunc("count() or count(condition)", 0, 1, Truth, Number), "share": aggregateFunc("share(condition)", 1, 1, Truth, Number),
	"sum": aggregateFunc("sum(x)", 1, 1, Number, Number), "mean": aggregateFunc("mean(x)", 1, 1, Number, Number),
	"deviation": aggregateFunc("deviation(x)", 1, 1, Number, Number),
	"distinct":  aggregateFunc("distinct(x) or distinct(x, y)", 1, variadic, anyKind, Number),
	"unique":    aggregateFunc("unique(x) or unique(x, y)", 1, variadic, anyKind, Truth),
	"min":       extremum("min", -1), "max": extremum("max", 1),
}

// exactFunctions overrides some functions in typed formulas.
var exactFunctions = map[string]func(a []Value) Value{
	"abs": exactAbs, "floor": roundWith(math.Floor), "ceil": roundWith(math.Ceil), "round": exactRound,
	"log": func(a []Value) Value { return number(logarithm(a[0].Number)) },
	"exp": func(a []Value) Value { return number(exponential(a[0].Number)) },
}

// extremum defines min or max: an aggregate with one argument, and a scalar function with several.
func extremum(name string, sign int) function {
	f := aggregateFunc(name+"(x) or "+name+"(x, y)", 1, 1, sameKind, 0)
	f.scalar = &function{usage: f.usage, minArgs: 2, maxArgs: variadic, params: []Kind{Number}, result: Number, apply: func(a []Value) Value {
		best := a[0]
		for _, value := range a[1:] {
			if compare(value, best, Number)*sign > 0 {
				best = value
			}
		}
		return best
	}}
	return f
}

// viaFloat32 applies a float32 kernel to x, because the results of package math differ between machines.
func viaFloat32(f func(dst, src []float32), x float64) float64 {
	value := [1]float32{float32(x)}
	f(value[:], value[:])
	return float64(value[0])
}

func round(a []Value) Value {
	scale := 1.0
	if len(a) > 1 {
		for range int(min(max(a[1].Number, 0), 15)) {
			scale *= 10
		}
	}
	return number(math.Round(a[0].Number*scale) / scale)
}

func part(a []Value) Value {
	if a[1].Text == "" {
		return Value{}
	}
	parts := strings.Split(a[0].Text, a[1].Text)
	if i := int(a[2].Number) - 1; i >= 0 && i < len(parts) && parts[i] != "" {
		return Value{Text: parts[i], Is: true}
	}
	return Value{}
}
