package timetable

import (
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// value is a part of a logical time, with the names under which steps read it.
type value struct {
	reference, variable string
	of                  func(*weirv1.LogicalTime) string
}

var values = []value{
	{"run.time", "WEIR_RUN_TIME", (*weirv1.LogicalTime).GetTime},
	{"run.date", "WEIR_RUN_DATE", dateOf((*weirv1.LogicalTime).GetTime)},
	{"run.interval_start", "WEIR_INTERVAL_START", (*weirv1.LogicalTime).GetIntervalStart},
	{"run.interval_end", "WEIR_INTERVAL_END", (*weirv1.LogicalTime).GetIntervalEnd},
	{"run.interval_start_date", "WEIR_INTERVAL_START_DATE", dateOf((*weirv1.LogicalTime).GetIntervalStart)},
	{"run.interval_end_date", "WEIR_INTERVAL_END_DATE", dateOf((*weirv1.LogicalTime).GetIntervalEnd)},
	{"run.zone", "WEIR_RUN_ZONE", (*weirv1.LogicalTime).GetZone},
}

func dateOf(instant func(*weirv1.LogicalTime) string) func(*weirv1.LogicalTime) string {
	return func(t *weirv1.LogicalTime) string {
		date, _, _ := strings.Cut(instant(t), "T")
		return date
	}
}

// BackfillReference is the only reference to a logical time whose value is a boolean.
const BackfillReference = "run.backfill"

const backfillVariable = "WEIR_BACKFILL"

// References returns the names that Value accepts.
func References() (names []string) {
	for _, v := range values {
		names = append(names, v.reference)
	}
	return append(names, BackfillReference)
}

// Value returns the value of a reference such as run.date. ok is false if the name refers to something else. See Shift for
// references with arithmetic.
func Value(t *weirv1.LogicalTime, reference string) (value any, ok bool) {
	for _, v := range values {
		if v.reference == reference {
			return v.of(t), true
		}
	}
	return t.GetBackfill(), reference == BackfillReference
}

// Variables returns the environment variables that describe a logical time.
func Variables(t *weirv1.LogicalTime) map[string]string {
	variables := map[string]string{backfillVariable: strconv.FormatBool(t.GetBackfill())}
	for _, v := range values {
		variables[v.variable] = v.of(t)
	}
	return variables
}

// ReferenceFor returns the reference that has the same value as one of the Variables, or "".
func ReferenceFor(variable string) string {
	if variable == backfillVariable {
		return BackfillReference
	}
	for _, v := range values {
		if v.variable == variable {
			return v.reference
		}
	}
	return ""
}

// Instant returns t.Time, or the zero time if t is nil.
func Instant(t *weirv1.LogicalTime) time.Time {
	instant, _ := time.Parse(time.RFC3339, t.GetTime()) // The leader has formatted it.
	return instant
}
