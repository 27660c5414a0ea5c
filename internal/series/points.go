// Package series stores training metrics, such as loss and accuracy per step, as small objects in the blob store. Start
// with Write and Read; a Shelf is for those who read again and again.
//
// What is reported together is a chunk, and never changes. It is a gzip file of lines, each a JSON object: first a head, then one for
// each point, in the form in which commands report them as well.
//
//	points/RUN/STEP/LINEAGE-FIRST-LAST-COPY.jsonl.gz
//
//	{"format":1,"lineage":2,"after":100}
//	{"step":110,"time":1735689600000,"loss":0.3125,"rate":0.1}
//
// time is in milliseconds since 1970. A number that is not finite is null. When work goes back and is repeated, a new lineage begins
// behind some step: it takes the place of all that was reported of later ones. Within a lineage whatever was told first counts, so a
// second copy does no harm.
//
// Beside them lies the ledger of a training (package training/ledger), which says where its time went: points/RUN/STEP.ledger/TURN.json.
//
// Many points at once have a column for each metric instead (columns.go), so that a million are read in a moment. When no more will come, all
// chunks become one of that kind.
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

// maxStep is the largest that a key has room for.
const maxStep = 1_000_000_000_000 - 1

// Names of the fields of a line that are no values.
const (
	stepField = "step"
	timeField = "time"
)

// Point has the values of a training step by their names.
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

// MarshalJSON writes the point as a line has it: step and time first, then the values by name, with the digits that count.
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
			quoted, _ := json.Marshal(name) // a string always can be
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

// plainName is one that needs no quoting but its quotes.
var plainName = regexp.MustCompile(`^[A-Za-z0-9_ ./-]*$`)

// Parse reads a line that a command has reported: {"step": 10, "loss": 0.3}. NaN and Infinity may be written as Python does.
func Parse(line []byte) (Point, error) {
	var fields map[string]any
	if err := json.Unmarshal(plainNumbers(line), &fields); err != nil || fields == nil {
		return Point{}, fmt.Errorf(`%.60q is not a JSON object such as {"step": 10, "loss": 0.3}`, line)
	}
	p := Point{Values: make(map[string]float64, len(fields))}
	counted := false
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
		p.Step, counted = uint64(step), true
	}
	if at, given := p.Values[timeField]; given {
		if !(math.Abs(at) < 1e15) {
			return Point{}, fmt.Errorf("time must be in milliseconds since 1970, got %v", at)
		}
		p.Time = time.UnixMilli(int64(at)).UTC()
	}
	delete(p.Values, stepField)
	delete(p.Values, timeField)
	if !counted {
		return p, ErrNoStep
	}
	return p, nil
}

// ErrNoStep is returned by Parse for a line that is right but for its missing step.
var ErrNoStep = errors.New("the metrics have no step number")

// notFinite finds numbers as Python writes them, and texts, which stay as they are.
var notFinite = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|-?\b(?:NaN|Infinity)\b`)

func plainNumbers(line []byte) []byte {
	if !bytes.ContainsAny(line, "NI") { // as in nearly all
		return line
	}
	return notFinite.ReplaceAllFunc(line, func(found []byte) []byte {
		if found[0] == '"' {
			return found
		}
		return []byte("null")
	})
}
