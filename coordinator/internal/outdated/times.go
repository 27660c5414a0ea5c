package outdated

import (
	"cmp"
	"hash/fnv"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// Times are Unix microseconds. A value without a zone is read as UTC, as both SQL engines do.
const day = int64(24 * time.Hour / time.Microsecond)

// span is a range of times that includes both ends.
type span struct{ First, Last int64 }

var always = span{math.MinInt64, math.MaxInt64}

func (s span) overlaps(other span) bool { return max(s.First, other.First) <= min(s.Last, other.Last) }

// moment is a date or time in ISO 8601 format.
type moment struct {
	at              int64
	isDate, hasZone bool
}

func parseMoment(text string) (m moment, ok bool) {
	if len(text) < len(time.DateOnly) || text[4] != '-' || text[7] != '-' {
		return m, false
	}
	if len(text) == len(time.DateOnly) {
		t, err := time.Parse(time.DateOnly, text)
		return moment{at: t.UnixMicro(), isDate: true}, err == nil
	}
	text = strings.Replace(text, " ", "T", 1)
	for _, clock := range []string{"2006-01-02T15:04:05", "2006-01-02T15:04"} {
		for _, zone := range []string{"", "Z07:00", "Z0700", "Z07"} {
			if t, err := time.ParseInLocation(clock+zone, text, time.UTC); err == nil {
				return moment{at: t.UnixMicro(), hasZone: zone != ""}, true
			}
		}
	}
	return m, false
}

// datesInName match the ways to write a date in the path of a file. A missing day is the first of the month.
var datesInName = []func() *regexp.Regexp{
	lazyregexp.New(`(?:^|\D)(?P<y>(?:19|20)\d\d)[-_./](?:\w+=)?(?P<m>\d\d?)(?:[-_./](?:\w+=)?(?P<d>\d\d?)(?:(?:T|/hour=)(?P<h>\d\d?))?)?`),
	lazyregexp.New(`(?:^|\D)(?P<y>(?:19|20)\d\d)(?P<m>\d\d)(?P<d>\d\d)(?:T?(?P<h>\d\d))?`),
	lazyregexp.New(`(?:^|\D)(?P<d>\d\d)[-.](?P<m>\d\d)[-.](?P<y>(?:19|20)\d\d)`),
	lazyregexp.New(`(?:^|\D)(?P<m>\d\d)-(?P<d>\d\d)-(?P<y>(?:19|20)\d\d)`),
}

// timeInName returns the earliest time that the path of a file may state, or always.Last if it has none.
func timeInName(name string) int64 {
	earliest := always.Last
	for _, pattern := range datesInName {
		for _, found := range pattern().FindAllStringSubmatch(name, -1) {
			parts := map[string]int{"d": 1}
			for i, part := range pattern().SubexpNames() {
				if n, err := strconv.Atoi(found[i]); err == nil {
					parts[part] = n
				}
			}
			if t := time.Date(parts["y"], time.Month(parts["m"]), parts["d"], parts["h"]%24, 0, 0, 0, time.UTC); int(t.Month()) == parts["m"] {
				earliest = min(earliest, t.UnixMicro())
			}
		}
	}
	return earliest
}

// These are the keys of calendar that are not column names. They group each record by its earliest time in any column,
// with separate keys for times with and without a zone. A record without any time precedes all others. A record is also
// grouped by the time in its file's name if that time may be earlier, because a step may select files by name.
const (
	earliestLocal = " local"
	earliestZoned = " zoned"
)

// maxDays limits the groups of one column. The records of further days share a group.
const maxDays = 10_000

// calendar summarizes a file: for each column of times, by its name in lowercase, it groups the records by day. It is
// stored as JSON.
type calendar map[string]map[int64]group

// group is the records of one day.
type group struct {
	span
	Hash uint64
}

// calendarBuilder computes the calendar of a table from its records.
type calendarBuilder struct {
	columns []string
	// hasText marks the columns that have a value other than a time. Such values are compared by different rules.
	hasText []bool
	// named is the timeInName of the file.
	named  int64
	result calendar
}

func newCalendarBuilder(fileName string, columns []string) *calendarBuilder {
	b := &calendarBuilder{named: timeInName(fileName), hasText: make([]bool, len(columns)), result: make(calendar)}
	for _, column := range columns {
		b.columns = append(b.columns, strings.ToLower(strings.TrimSpace(column)))
	}
	return b
}

// add adds a record, which has one field for each column.
func (b *calendarBuilder) add(fields []string) {
	hash := fnv.New64a()
	for i, field := range fields {
		hash.Write([]byte(b.columns[i] + "\x00" + field + "\x00"))
	}
	earliest, isDated := moment{at: always.First}, false
	for i, field := range fields {
		m, ok := parseMoment(field)
		if !ok {
			b.hasText[i] = b.hasText[i] || field != ""
			continue
		}
		b.addTo(b.columns[i], m.at, hash.Sum64())
		if !isDated || m.at < earliest.at {
			earliest, isDated = m, true
		}
	}
	if earliest.hasZone {
		b.addTo(earliestZoned, earliest.at, hash.Sum64())
	} else {
		b.addTo(earliestLocal, earliest.at, hash.Sum64())
	}
	if b.named < earliest.at || (earliest.hasZone && b.named < earliest.at+day) { // The schedule's zone is not known here.
		b.addTo(earliestLocal, b.named, hash.Sum64())
	}
}

func (b *calendarBuilder) addTo(column string, at int64, hash uint64) {
	if b.result[column] == nil {
		b.result[column] = make(map[int64]group)
	}
	days, key := b.result[column], at/day
	if _, ok := days[key]; !ok && len(days) >= maxDays {
		key = always.Last
	}
	g, ok := days[key]
	if !ok {
		g.span = span{at, at}
	}
	const prime = 1099511628211 // the prime of FNV; the order of the records counts
	days[key] = group{span{min(g.First, at), max(g.Last, at)}, g.Hash*prime + hash}
}

func (b *calendarBuilder) calendar() calendar {
	for i, column := range b.columns {
		if b.hasText[i] {
			delete(b.result, column)
		}
	}
	return b.result
}

// change is a file that differs between two versions of a dataset.
type change struct {
	name string
	// verb is "added", "removed" or "replaced".
	verb string
	// times has the times of the records that differ, by the keys of calendar.
	times map[string][]span
}

// changedTimes compares the calendars of a file before and after a change. An empty calendar stands for a file without
// records. A column counts only if every nonempty calendar has it.
func changedTimes(before, after calendar) map[string][]span {
	times := make(map[string][]span)
	for _, pair := range [][2]calendar{{before, after}, {after, before}} {
		for column, days := range pair[0] {
			if len(pair[1]) > 0 && pair[1][column] == nil && column != earliestLocal && column != earliestZoned {
				continue
			}
			differing := times[column]
			for key, g := range days {
				if other, ok := pair[1][column][key]; !ok || other != g {
					differing = append(differing, g.span)
				}
			}
			times[column] = differing
		}
	}
	return times
}

// file is a member of a version of a dataset. It is stored as JSON.
type file struct{ Name, Digest string }

// changedFiles returns the files that differ between two versions, as pairs of the old and the new one, sorted by name.
// A missing file is the zero value. If both versions are single files, their names do not matter.
func changedFiles(before, after []file, areSingle bool) (pairs [][2]file) {
	byName := make(map[string][2]file)
	for side, files := range [][]file{before, after} {
		for _, f := range files {
			name := f.Name
			if areSingle {
				name = ""
			}
			pair := byName[name]
			pair[side] = f
			byName[name] = pair
		}
	}
	pairs = slices.DeleteFunc(slices.Collect(maps.Values(byName)), func(pair [2]file) bool { return pair[0].Digest == pair[1].Digest })
	slices.SortFunc(pairs, func(a, b [2]file) int { return cmp.Compare(cmp.Or(a[0].Name, a[1].Name), cmp.Or(b[0].Name, b[1].Name)) })
	return pairs
}
