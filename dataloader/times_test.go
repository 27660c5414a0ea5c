package dataloader

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/text/datetime"
)

// csvOfTimes returns a file with a column t of times and the label y.
func csvOfTimes(times []time.Time, write func(time.Time) string) string {
	lines := []string{"t,y"}
	for i, ts := range times {
		lines = append(lines, fmt.Sprintf(`"%s",%d`, write(ts), i%2))
	}
	return strings.Join(lines, "\n")
}

func jsonOfTimes(t *testing.T, times []time.Time, value func(time.Time) any) string {
	t.Helper()
	var b bytes.Buffer
	for i, ts := range times {
		if err := json.NewEncoder(&b).Encode(map[string]any{"t": value(ts), "y": i % 2}); err != nil {
			t.Fatal(err)
		}
	}
	return b.String()
}

func parquetOfTimes[T any](t *testing.T, times []time.Time, row func(ts time.Time, y int64) T) string {
	t.Helper()
	rows := make([]T, len(times))
	for i, ts := range times {
		rows[i] = row(ts, int64(i%2))
	}
	var b bytes.Buffer
	if err := parquet.Write(&b, rows); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// Parquet row types, one per timestamp representation.
type (
	milliseconds struct {
		T int64 `parquet:"t,timestamp(millisecond)"`
		Y int64 `parquet:"y"`
	}
	microseconds struct {
		T *int64 `parquet:"t,timestamp(microsecond)"`
		Y int64  `parquet:"y"`
	}
	nanoseconds struct {
		T int64 `parquet:"t,timestamp(nanosecond),dict"`
		Y int64 `parquet:"y"`
	}
	int96Times struct {
		T deprecated.Int96 `parquet:"t"`
		Y int64            `parquet:"y"`
	}
	plainNumbers struct {
		T int64 `parquet:"t"`
		Y int64 `parquet:"y"`
	}
	localTimes struct {
		T int64 `parquet:"t,timestamp(microsecond:local)"`
		Y int64 `parquet:"y"`
	}
)

// int96 returns a time as Spark writes it.
func int96(ts time.Time) deprecated.Int96 {
	const day = 24 * 60 * 60
	ofDay := uint64(ts.Unix()%day)*1e9 + uint64(ts.Nanosecond())
	return deprecated.Int96{uint32(ofDay), uint32(ofDay >> 32), uint32(ts.Unix()/day + 2_440_588)}
}

// timeCategories returns the keys and key indexes that several time categories yield for a file.
func timeCategories(t *testing.T, name, content string, e edition.Edition, zone string) (keys []uint64, indexes []uint32) {
	t.Helper()
	train, _, err := Describe(t.Context(), openBytes([]byte(content)), Description{
		Files: []File{{Path: name}}, Label: "y", Edition: e, Zone: zone, Holdout: 0.1, Categories: []string{"minute(t) * hour(t)", "dayofyear(t) * year(t)", "weekday(t)"},
	})
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	table, err := Open(t.Context(), openBytes([]byte(content)), train)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return table.keys, table.categories
}

// In every format, type and notation, an instant is equivalent to the local time in the dataset's zone.
func TestInstantsMatchAcrossFormats(t *testing.T) {
	seed := rand.Uint64()
	random := rand.New(rand.NewPCG(seed, 0))
	times := make([]time.Time, 300)
	for i := range times { // from 2001 to 2030
		times[i] = time.UnixMilli(1_000_000_000_000 + random.Int64N(890_000_000_000)).UTC()
	}
	format := func(layout string) func(time.Time) string {
		return func(ts time.Time) string {
			return ts.In(time.FixedZone("", (random.IntN(25)-12)*3600+random.IntN(2)*1800)).Format(layout)
		}
	}
	files := map[string]string{
		"offset.csv":    csvOfTimes(times, format("2006-01-02T15:04:05-07:00")),
		"pandas.csv":    csvOfTimes(times, format("2006-01-02 15:04:05.000-07:00")),
		"spaced.csv":    csvOfTimes(times, format("2006/1/2 15:04:05 -0700")),
		"mail.csv":      csvOfTimes(times, format(time.RFC1123Z)),
		"duckdb.csv":    csvOfTimes(times, func(ts time.Time) string { return ts.Format("2006-01-02 15:04:05.000") + "+00" }),
		"seconds.csv":   csvOfTimes(times, func(ts time.Time) string { return fmt.Sprint(ts.Unix()) }),
		"float.csv":     csvOfTimes(times, func(ts time.Time) string { return fmt.Sprintf("%.3f", float64(ts.UnixMilli())/1000) }),
		"rfc3339.jsonl": jsonOfTimes(t, times, func(ts time.Time) any { return ts }),
		"milli.jsonl":   jsonOfTimes(t, times, func(ts time.Time) any { return ts.UnixMilli() }),
		"milli.parquet": parquetOfTimes(t, times, func(ts time.Time, y int64) milliseconds { return milliseconds{ts.UnixMilli(), y} }),
		"micro.parquet": parquetOfTimes(t, times, func(ts time.Time, y int64) microseconds { x := ts.UnixMicro(); return microseconds{&x, y} }),
		"nano.parquet":  parquetOfTimes(t, times, func(ts time.Time, y int64) nanoseconds { return nanoseconds{ts.UnixNano(), y} }),
		"spark.parquet": parquetOfTimes(t, times, func(ts time.Time, y int64) int96Times { return int96Times{int96(ts), y} }),
		"plain.parquet": parquetOfTimes(t, times, func(ts time.Time, y int64) plainNumbers { return plainNumbers{ts.Unix(), y} }),
	}
	for _, name := range []string{"", "Asia/Tokyo", "America/New_York"} {
		zone, err := datetime.Zone(name)
		if err != nil {
			t.Fatal(err)
		}
		wallClockCSV := csvOfTimes(times, func(ts time.Time) string { return ts.In(zone).Format("2006-01-02 15:04") })
		keys, indexes := timeCategories(t, "clocks.csv", wallClockCSV, edition.First, "")
		for file, content := range files {
			gotKeys, gotPlaces := timeCategories(t, file, content, edition.Newest, name)
			if !slices.Equal(gotKeys, keys) || !slices.Equal(gotPlaces, indexes) {
				t.Errorf("seed %d, zone %q: %s differs from the local times", seed, name, file)
			}
		}
	}
}

// A local time without an offset is not converted, whatever the dataset's zone.
func TestLocalTimesAreNotConverted(t *testing.T) {
	var times []time.Time
	for i := range 100 {
		times = append(times, time.Date(2026, 3, 1, i, 7*i%60, 0, 0, time.UTC))
	}
	keys, indexes := timeCategories(t, "a.csv", csvOfTimes(times, func(ts time.Time) string { return ts.Format("2006-01-02 15:04") }), edition.First, "")
	for file, content := range map[string]string{
		"usual.csv":     csvOfTimes(times, func(ts time.Time) string { return ts.Format("2006-01-02T15:04") }),
		"slashes.csv":   csvOfTimes(times, func(ts time.Time) string { return ts.Format("2006/1/2 15:04:05") }),
		"named.jsonl":   jsonOfTimes(t, times, func(ts time.Time) any { return ts.Format("Jan 2, 2006 3:04 PM") }),
		"local.parquet": parquetOfTimes(t, times, func(ts time.Time, y int64) localTimes { return localTimes{ts.UnixMicro(), y} }),
	} {
		gotKeys, gotPlaces := timeCategories(t, file, content, edition.Newest, "Asia/Tokyo")
		if !slices.Equal(gotKeys, keys) || !slices.Equal(gotPlaces, indexes) {
			t.Errorf("%s differs", file)
		}
	}
}

// Edition 1 uses the hour in the timestamp's own offset. Models trained that way must keep getting it.
func TestFirstEditionIgnoresZone(t *testing.T) {
	var ts []time.Time
	for i := range 50 {
		ts = append(ts, time.Date(2026, 3, 20, i, 0, 0, 0, time.UTC))
	}
	tokyo := time.FixedZone("", 9*3600)
	local := csvOfTimes(ts, func(ts time.Time) string { return ts.In(tokyo).Format("2006-01-02 15:04") })
	offset := csvOfTimes(ts, func(ts time.Time) string { return ts.In(tokyo).Format(time.RFC3339) })
	want, _ := timeCategories(t, "a.csv", local, 0, "")
	if got, _ := timeCategories(t, "a.csv", offset, 0, "Europe/Berlin"); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A single 13/5/2026 shows that the day comes first in the whole column. Without such a value, the user must specify
// the order.
func TestDateOrderIsInferredFromColumn(t *testing.T) {
	describe := func(text string, categories ...string) ([]string, error) {
		d := Description{Files: []File{{Path: "a.csv"}}, Label: "y", Edition: edition.Newest, Holdout: 0.5, BadRecords: 1000, Categories: categories}
		train, _, err := Describe(t.Context(), openBytes([]byte(text)), d)
		return train.Schema.Categories, err
	}
	var dayFirst, early []string
	for i := range 60 {
		ts := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC).AddDate(0, 0, 7*i%90)
		dayFirst = append(dayFirst, fmt.Sprintf("%s,%d", ts.Format("2/1/2006"), i%2))
		early = append(early, fmt.Sprintf("%d/%d/2026,%d", 1+i*7%12, 1+i*5%12, i%2))
	}
	got, err := describe("day,y\n"+strings.Join(dayFirst, "\n"), "month(day)", "weekday(day) * month(day, DMY)")
	if want := []string{"month(day, DMY)", "weekday(day, DMY) * month(day, DMY)"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v, want %v", got, err, want)
	}
	if _, err := describe("day,y\n"+strings.Join(early, "\n"), "month(day)"); err == nil || !strings.Contains(err.Error(), "specify DMY or MDY after the column") {
		t.Errorf("error %v", err)
	}
}
