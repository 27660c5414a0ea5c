package dataloader

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"
)

// int96File returns a Parquet file with a column of the timestamps that Spark writes.
func int96File(t *testing.T, times ...string) []byte {
	t.Helper()
	type row struct{ At deprecated.Int96 }
	var rows []row
	for _, text := range times {
		at, err := time.Parse(time.RFC3339Nano, text)
		if err != nil {
			t.Fatal(err)
		}
		const secondsPerDay, unixEpochJulianDay = 24 * 60 * 60, 2_440_588
		midnight := at.Truncate(24 * time.Hour)
		nanoseconds, day := at.Sub(midnight), midnight.Unix()/secondsPerDay+unixEpochJulianDay
		rows = append(rows, row{deprecated.Int96{uint32(nanoseconds), uint32(nanoseconds >> 32), uint32(day)}})
	}
	var file bytes.Buffer
	if err := parquet.Write(&file, rows); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func TestInt96TimesSurviveACopy(t *testing.T) {
	const precise, last, first = "2026-05-01T12:00:00.000000001Z", "9999-12-31T23:59:59.999999Z", "0001-01-01T00:00:00Z"
	for _, times := range [][]string{{precise}, {"2026-05-01T00:00:00Z", last}, {first}} {
		fields, records := readTable(t, "a.parquet", int96File(t, times...))
		_, copied := readTable(t, "b.parquet", encodeAll(t, "b.parquet", fields, records, 10))
		if got := slices.Concat(copied...); !slices.Equal(got, times) {
			t.Errorf("got %q, want %q", got, times)
		}
	}

	open := func(context.Context, string) (Input, error) {
		return memoryFile{bytes.NewReader(int96File(t, precise, last))}, nil
	}
	_, err := Source{Files: []File{{Path: "a.parquet"}}}.Fields(t.Context(), open, []string{"At"})
	if err == nil || !strings.Contains(err.Error(), "row 1") {
		t.Errorf("nanoseconds beside the year 9999: got %v, want an error", err)
	}
	encoder, err := NewEncoder("b.parquet", []Field{{Name: "at", Storage: StoreTime, Decimals: 9, Instant: true}}, Source{}.Markers())
	if err != nil {
		t.Fatal(err)
	}
	if err := encoder.Add([]string{last}); err == nil {
		t.Error("the year 9999 was written in nanoseconds")
	}
}
