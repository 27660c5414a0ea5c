// Package series stores training metrics, such as loss and accuracy per step, as small objects in the blob store. Start
// with Write and Read; use a Cache for repeated reads.
//
// Points that are reported together form an immutable chunk. A chunk is a gzip file of JSON lines: a header, then one
// line per point, in the same format in which commands report them.
//
//	points/RUN/STEP/LINEAGE-FIRST-LAST-COPY.jsonl.gz
//
//	{"format":1,"lineage":2,"after":100}
//	{"step":110,"time":1735689600000,"loss":0.3125,"rate":0.1}
//
// The time is in Unix milliseconds, and a non-finite value is null. When training rolls back, a new lineage starts
// after some step and replaces all points of later steps. Within a lineage the first value reported wins, so duplicates
// are harmless. At the steps that the lineage has kept, a later chunk wins.
//
// A training job's ledger (package job/ledger), which accounts for its time, is stored next to its points:
// points/RUN/STEP.ledger/WRITER.json.
//
// Large chunks use a columnar format instead (columns.go), so that a million points load quickly. When a step has
// finished, Compact merges its chunks into one columnar object. A long series stays in its chunks, so that a reader can load
// only the steps that it needs (part.go).
package series

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"time"
)

// maxStep is the largest step that fits in the 12 digits of a key.
const maxStep = 1_000_000_000_000 - 1

// Reserved field names, which are not metrics.
const (
	stepField = "step"
	timeField = "time"
)

// Point holds the metrics of one training step, by name.
type Point struct {
	Step   uint64
	Time   time.Time
	Values map[string]float64
}

func (p *Point) check() error {
	if p.Step > maxStep {
		return fmt.Errorf("step %d exceeds the maximum %d", p.Step, uint64(maxStep))
	}
	return nil
}

// MarshalJSON encodes the point as a chunk line: step and time first, then the values sorted by name, each in its
// shortest exact form.
func (p *Point) MarshalJSON() ([]byte, error) { return p.appendTo(nil), nil }

func (p *Point) appendTo(b []byte) []byte {
	b = strconv.AppendUint(append(b, `{"step":`...), p.Step, 10)
	if !p.Time.IsZero() {
		b = strconv.AppendInt(append(b, `,"time":`...), p.Time.UnixMilli(), 10)
	}
	for _, name := range slices.Sorted(maps.Keys(p.Values)) {
		b = append(b, ',')
		if plainName.MatchString(name) {
			b = append(append(append(b, '"'), name...), '"')
		} else {
			quoted, _ := json.Marshal(name) // Strings always marshal.
			b = append(b, quoted...)
		}
		b = append(b, ':')
		if value := p.Values[name]; math.IsNaN(value) || math.IsInf(value, 0) {
			b = append(b, "null"...)
		} else {
			b = strconv.AppendFloat(b, value, 'g', -1, 64)
		}
	}
	return append(b, '}')
}

// plainName matches names that need no JSON escaping.
var plainName = regexp.MustCompile(`^[A-Za-z0-9_ ./-]*$`)

// Parse parses a line reported by a command, such as {"step": 10, "loss": 0.3}. It accepts NaN and Infinity as Python
// writes them.
func Parse(line []byte) (Point, error) {
	var fields map[string]any
	if err := json.Unmarshal(nonFiniteToNull(line), &fields); err != nil || fields == nil {
		return Point{}, fmt.Errorf(`%.60q is not a JSON object such as {"step": 10, "loss": 0.3}`, line)
	}
	p := Point{Values: make(map[string]float64, len(fields))}
	hasStep := false
	for name, field := range fields {
		switch value := field.(type) {
		case nil:
			p.Values[name] = math.NaN()
		case bool:
			p.Values[name] = map[bool]float64{true: 1}[value]
		case float64:
			p.Values[name] = value
		default:
			return Point{}, fmt.Errorf("metric %s is not a number in the line %.60q", name, line)
		}
	}
	if step, given := p.Values[stepField]; given {
		if !(step >= 0 && step <= maxStep) || step != math.Trunc(step) {
			return Point{}, fmt.Errorf("step must be a non-negative integer, got %v", step)
		}
		p.Step, hasStep = uint64(step), true
	}
	if at, hasStep := p.Values[timeField]; hasStep {
		if !(math.Abs(at) < 1e15) {
			return Point{}, fmt.Errorf("time must be in milliseconds since 1970, got %v", at)
		}
		p.Time = time.UnixMilli(int64(at)).UTC()
	}
	delete(p.Values, stepField)
	delete(p.Values, timeField)
	if !hasStep {
		return p, ErrNoStep
	}
	return p, nil
}

// ErrNoStep is returned by Parse for a line that is valid except for a missing step.
var ErrNoStep = errors.New("the metrics have no step number")

// notFinite matches Python's NaN and Infinity. It also matches JSON strings, so that their content is skipped.
var notFinite = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|-?\b(?:NaN|Infinity)\b`)

func nonFiniteToNull(line []byte) []byte {
	if !bytes.ContainsAny(line, "NI") { // the common case
		return line
	}
	return notFinite.ReplaceAllFunc(line, func(found []byte) []byte {
		if found[0] == '"' {
			return found
		}
		return []byte("null")
	})
}
