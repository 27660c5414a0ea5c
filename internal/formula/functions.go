package formula

import (
	"math"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/datetime"
	"github.com/weir-ml/weir/internal/kernel"
)

// Kinds of arguments beside the usual ones.
const (
	anyKind  Kind = 100 + iota
	sameKind      // that of all others and of the result
)

// function is one that a formula may call.
type function struct {
	form        string // how it is written
	least, most int    // arguments
	takes       []Kind // of the arguments; the last one is that of all others
	result      Kind   // 0 for sameKind
	// apply gets no missing argument, unless asks is set.
	apply func(arguments []Value) Value
	asks  bool
	// ofMany says that it makes one value of many records, by the field of this name in Totals. other is the function of one record that is
	// written in the same way with several arguments.
	ofMany bool
	other  *function
	// ofTime is what a function of time computes. isCast marks the functions that edition.TypedFormulas brought.
	ofTime func(at time.Time) Value
	isCast bool
}

// many is as many arguments as anybody needs.
const many = 100

func numeric(form string, f func(x float64) float64) function {
	return function{form: form, least: 1, most: 1, takes: []Kind{Number}, result: Number, apply: func(a []Value) Value { return number(f(a[0].Number)) }}
}

func textual(form string, f func(text string) string) function {
	return function{form: form, least: 1, most: 1, takes: []Kind{Text}, result: Text, apply: func(a []Value) Value { return Value{Text: f(a[0].Text), Is: true} }}
}

func timely(form string, f func(at time.Time) float64) function {
	ofTime := func(at time.Time) Value { return number(f(at)) }
	return function{form: form, least: 1, most: 1, takes: []Kind{Text}, result: Number, ofTime: ofTime, apply: func(a []Value) Value {
		at, err := datetime.Parse(a[0].Text, datetime.Plain)
		if err != nil {
			return Value{}
		}
		return ofTime(at.In(time.UTC))
	}}
}

func ofMany(form string, least, most int, takes, result Kind) function {
	return function{form: form, least: least, most: most, takes: []Kind{takes}, result: result, ofMany: true}
}

// number returns a value, which is missing if it is none.
func number(x float64) Value { return Value{Number: x, Is: !math.IsNaN(x) && !math.IsInf(x, 0)} }

func truth(is bool) Value {
	if is {
		return Value{Number: 1, Is: true}
	}
	return Value{Is: true}
}

// functions has all of them by name.
var functions = map[string]function{
	"abs": numeric("abs(x)", math.Abs), "floor": numeric("floor(x)", math.Floor), "ceil": numeric("ceil(x)", math.Ceil), "sqrt": numeric("sqrt(x)", math.Sqrt),
	"log": numeric("log(x)", func(x float64) float64 { return single(kernel.Log, x) }), "exp": numeric("exp(x)", func(x float64) float64 { return single(kernel.Exp, x) }),
	"round": {form: "round(x) or round(x, decimals)", least: 1, most: 2, takes: []Kind{Number}, result: Number, apply: round},

	"lower": textual("lower(text)", strings.ToLower), "upper": textual("upper(text)", strings.ToUpper), "trim": textual("trim(text)", strings.TrimSpace),
	"length": {form: "length(text)", least: 1, most: 1, takes: []Kind{Text}, result: Number, apply: func(a []Value) Value { return number(float64(len([]rune(a[0].Text)))) }},
	"replace": {form: "replace(text, old, new)", least: 3, most: 3, takes: []Kind{Text}, result: Text, apply: func(a []Value) Value {
		return Value{Text: strings.ReplaceAll(a[0].Text, a[1].Text, a[2].Text), Is: true}
	}},
	"part": {form: `part(text, separator, number), where parts are numbered from 1`, least: 3, most: 3, takes: []Kind{Text, Text, Number}, result: Text, apply: part},

	"minute": timely("minute(time)", func(at time.Time) float64 { return float64(at.Minute()) }), "hour": timely("hour(time)", func(at time.Time) float64 { return float64(at.Hour()) }),
	"day": timely("day(time)", func(at time.Time) float64 { return float64(at.Day()) }), "weekday": timely("weekday(time)", func(at time.Time) float64 { return float64(at.Weekday()) }),
	"month": timely("month(time)", func(at time.Time) float64 { return float64(at.Month()) }), "year": timely("year(time)", func(at time.Time) float64 { return float64(at.Year()) }),
	"dayofyear": timely("dayofyear(time)", func(at time.Time) float64 { return float64(at.YearDay()) }),
	"seconds":   timely("seconds(time)", func(at time.Time) float64 { return float64(at.Unix()) + float64(at.Nanosecond())/1e9 }),

	"time": {form: "time(x) or time(x, DMY)", least: 1, most: 1, takes: []Kind{Text}, result: Text, ofTime: isoTime, isCast: true},
	"text": {form: "text(x)", least: 1, most: 1, takes: []Kind{Text}, result: Text, isCast: true, apply: func(a []Value) Value {
		return Field(a[0].Text, textCast)
	}},

	"if": {form: "if(condition, value, otherwise)", least: 3, most: 3, takes: []Kind{Truth, sameKind}, asks: true, apply: func(a []Value) Value {
		switch {
		case !a[0].Is:
			return a[0]
		case a[0].Number != 0:
			return a[1]
		}
		return a[2]
	}},
	"missing": {form: "missing(x)", least: 1, most: 1, takes: []Kind{anyKind}, result: Truth, asks: true, apply: func(a []Value) Value {
		if a[0].err != nil {
			return a[0]
		}
		return truth(!a[0].Is)
	}},
	"coalesce": {form: "coalesce(x, otherwise)", least: 2, most: many, takes: []Kind{sameKind}, asks: true, apply: func(a []Value) Value {
		for _, value := range a {
			if value.Is || value.err != nil {
				return value
			}
		}
		return Value{}
	}},
	"column": {form: `column("column name")`, least: 1, most: 0, takes: []Kind{Text}},

	"count": ofMany("count() or count(condition)", 0, 1, Truth, Number), "share": ofMany("share(condition)", 1, 1, Truth, Number),
	"sum": ofMany("sum(x)", 1, 1, Number, Number), "mean": ofMany("mean(x)", 1, 1, Number, Number), "deviation": ofMany("deviation(x)", 1, 1, Number, Number),
	"distinct": ofMany("distinct(x) or distinct(x, y)", 1, many, anyKind, Number), "unique": ofMany("unique(x) or unique(x, y)", 1, many, anyKind, Truth),
	"min": least("min", -1), "max": least("max", 1),
}

// exactFunctions replace some functions since edition.TypedFormulas.
var exactFunctions = map[string]func(a []Value) Value{
	"abs": exactAbs, "floor": whole(math.Floor), "ceil": whole(math.Ceil), "round": exactRound,
	"log": func(a []Value) Value { return number(logarithm(a[0].Number)) },
	"exp": func(a []Value) Value { return number(exponential(a[0].Number)) },
}

// least makes min and max: of one argument in many records, or of several in one.
func least(name string, sign int) function {
	f := ofMany(name+"(x) or "+name+"(x, y)", 1, 1, sameKind, 0)
	f.other = &function{form: f.form, least: 2, most: many, takes: []Kind{Number}, result: Number, apply: func(a []Value) Value {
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

// single computes with one number of 32 bits, since functions of package math differ between machines.
func single(f func(dst, src []float32), x float64) float64 {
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
