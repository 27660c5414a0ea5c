package operator

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// sizeUnits are the suffixes of sizes. "B" is last, because the others also end in it.
var sizeUnits = []struct {
	name  string
	bytes float64
}{
	{"KiB", 1 << 10},
	{"MiB", 1 << 20},
	{"GiB", 1 << 30},
	{"TiB", 1 << 40},
	{"kB", 1e3},
	{"KB", 1e3},
	{"MB", 1e6},
	{"GB", 1e9},
	{"TB", 1e12},
	{"B", 1},
}

// ParseSize returns the number of bytes in a size such as "256MiB".
func ParseSize(text string) (bytes float64, ok bool) {
	factor := 1.0
	for _, unit := range sizeUnits {
		if rest, found := strings.CutSuffix(text, unit.name); found {
			text, factor = strings.TrimSpace(rest), unit.bytes
			break
		}
	}
	x, err := strconv.ParseFloat(text, 64)
	return x * factor, err == nil && x >= 0 && x*factor < 1<<62
}

// checkSize checks a setting of kind Size and returns its bytes as an int64.
func (c *Checker) checkSize(t Type, n *syntax.Node, loc Location) (any, bool) {
	bytes, ok := ParseSize(n.Text)
	if !ok || n.Form == syntax.FormList || n.Form == syntax.FormMapping {
		return c.reportMismatch(t, n, loc)
	}
	if !t.Range.contains(bytes) {
		c.Report(n.At, "%s must be %s bytes, got %s", loc.Path, t.Range, n.Text)
		return nil, false
	}
	return int64(bytes), true
}

// checkDuration checks a setting of kind Duration and returns its milliseconds as an int64, which a recheck accepts.
func (c *Checker) checkDuration(t Type, n *syntax.Node, loc Location) (any, bool) {
	if c.Recheck && n.Form == syntax.FormInteger {
		return c.checkNumber(t, n, loc)
	}
	d, err := ParseDuration(n.Text)
	if err != nil || (n.Form != syntax.FormString && !(n.Form == syntax.FormInteger && d == 0)) {
		return c.reportMismatch(t, n, loc)
	}
	if ms := float64(d.Milliseconds()); !t.Range.contains(ms) {
		c.Report(n.At, "%s must be %s, got %s", loc.Path, describeDurations(t.Range), n.Text)
		return nil, false
	}
	return d.Milliseconds(), true
}

// ParseDuration is like time.ParseDuration, but also accepts days of 24 hours, as in "1d12h".
func ParseDuration(text string) (time.Duration, error) {
	number, rest, hasDays := strings.Cut(text, "d")
	if !hasDays {
		return time.ParseDuration(text)
	}
	days, err := strconv.ParseFloat(number, 64)
	if err != nil || !(days >= 0 && days < 100_000) {
		return 0, fmt.Errorf("%q is not a valid number of days", number)
	}
	d := time.Duration(days * 24 * float64(time.Hour))
	if rest == "" {
		return d, nil
	}
	remainder, err := time.ParseDuration(rest)
	return d + remainder, err
}

// describeDurations describes a range of milliseconds, to complete "must be …".
func describeDurations(r Range) string {
	low := (time.Duration(r.Low) * time.Millisecond).String()
	if r.HasHigh {
		return "from " + low + " to " + (time.Duration(r.High) * time.Millisecond).String()
	}
	return "at least " + low
}

// Replicas is a number of processes, or an autoscaling range if Least is less than Most.
type Replicas struct{ Least, Most int }

// ParseReplicas parses a number such as 2, or a range such as 0..8. The error completes "must be …".
func ParseReplicas(text string) (r Replicas, err error) {
	lo, hi, isRange := strings.Cut(text, "..")
	if r.Least, err = strconv.Atoi(strings.TrimSpace(lo)); err == nil {
		r.Most = r.Least
		if isRange {
			r.Most, err = strconv.Atoi(strings.TrimSpace(hi))
		}
	}
	switch {
	case err != nil:
		return r, errNoReplicas
	case r.Least < 0 || r.Most > MaxGang:
		return r, fmt.Errorf("from 0 to %d", MaxGang)
	case r.Least > r.Most:
		return r, fmt.Errorf("a range that grows, such as %d..%d", r.Most, r.Least)
	case isRange && r.Most == 0:
		return r, errors.New("0 or a range that ends above it")
	}
	return r, nil
}

// wantReplicas describes the valid values of "replicas", to complete "must be …".
const wantReplicas = "a number such as 2, or a range such as 0..8"

var errNoReplicas = errors.New(wantReplicas)

func (r Replicas) String() string {
	if r.Least == r.Most {
		return strconv.Itoa(r.Least)
	}
	return fmt.Sprintf("%d..%d", r.Least, r.Most)
}

// MarshalJSON encodes a fixed count as a number, and a range as a string.
func (r Replicas) MarshalJSON() ([]byte, error) {
	if r.Least == r.Most {
		return json.Marshal(r.Least)
	}
	return json.Marshal(r.String())
}

// UnmarshalJSON is the inverse of MarshalJSON.
func (r *Replicas) UnmarshalJSON(content []byte) (err error) {
	*r, err = ParseReplicas(strings.Trim(string(content), `"`))
	return err
}

// replicas checks a setting of kind Span.
func (c *Checker) replicas(t Type, n *syntax.Node, loc Location) (any, bool) {
	if n.Form != syntax.FormInteger && n.Form != syntax.FormString {
		return c.reportMismatch(t, n, loc)
	}
	r, err := ParseReplicas(n.Text)
	if err != nil {
		c.Report(n.At, "%s must be %v, got %s", loc.Path, err, n)
		return nil, false
	}
	if n.Form == syntax.FormInteger && r.Least > 0 {
		return n.Value, true
	}
	if r.Least == r.Most {
		return int64(r.Least), true
	}
	return r.String(), true
}

// checkShare checks a setting of kind Share, for which true means 1 and false means 0.
func (c *Checker) checkShare(t Type, n *syntax.Node, loc Location) (any, bool) {
	switch n.Value {
	case true:
		return 1.0, true
	case false:
		return 0.0, true
	}
	return c.checkNumber(t, n, loc)
}

// wantWorkers describes the valid values of "workers", to complete "must be …".
const wantWorkers = "a number such as 4, or a range such as 2..8"

// ParseWorkers parses a number of workers such as 4, or a range such as 2..8. The error completes "must be …".
func ParseWorkers(text string) (Replicas, error) {
	r, err := ParseReplicas(text)
	switch {
	case errors.Is(err, errNoReplicas):
		return r, errors.New(wantWorkers)
	case min(r.Least, r.Most) < 1 || max(r.Least, r.Most) > MaxGang:
		return r, fmt.Errorf("from 1 to %d", MaxGang)
	}
	return r, err
}

// checkElastic checks a setting of kind Elastic.
func (c *Checker) checkElastic(t Type, n *syntax.Node, loc Location) (any, bool) {
	if n.Form == syntax.FormInteger {
		return c.checkNumber(t, n, loc)
	}
	if n.Form != syntax.FormString || !strings.Contains(n.Text, "..") {
		return c.reportMismatch(t, n, loc)
	}
	r, err := ParseWorkers(n.Text)
	if err == nil && !t.Range.contains(float64(r.Most)) {
		err = errors.New(t.Range.String())
	}
	if err != nil {
		c.Report(n.At, "%s must be %v, got %s", loc.Path, err, n)
		return nil, false
	}
	return r.String(), true
}
