package dataloader

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// readTable returns the columns and records of a file in memory.
func readTable(t interface{ Fatal(...any) }, name string, content []byte) (fields []Field, records [][]string) {
	open := func(context.Context, string) (Input, error) { return memoryFile{bytes.NewReader(content)}, nil }
	ctx := context.Background()
	source, err := NewSource([]File{{Path: name}}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	names, err := source.Names(ctx, open)
	if err != nil {
		t.Fatal(err)
	}
	if fields, err = source.Fields(ctx, open, names); err != nil {
		t.Fatal(err)
	}
	if err := source.Read(ctx, open, names, func(fields []string, _ *Place) error {
		records = append(records, slices.Clone(fields))
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return fields, records
}

// encodeAll encodes a table with the given number of records per section. After each section, a new encoder resumes
// from the saved state.
func encodeAll(t interface{ Fatal(...any) }, name string, fields []Field, records [][]string, section int) []byte {
	markers := Source{}.Markers()
	var content []byte
	e, err := NewEncoder(name, fields, markers)
	if err != nil {
		t.Fatal(err)
	}
	flush := func() {
		part, err := e.Section()
		if err != nil {
			t.Fatal(err)
		}
		content = append(content, part...)
		state, err := e.State()
		if err != nil {
			t.Fatal(err)
		}
		if e, err = NewEncoder(name, fields, markers); err != nil {
			t.Fatal(err)
		}
		if err := e.Restore(state); err != nil {
			t.Fatal(err)
		}
	}
	for i, record := range records {
		if err := e.Add(record); err != nil {
			t.Fatal(err)
		}
		if i%section == section-1 {
			flush()
		}
	}
	flush()
	if e.Records != len(records) {
		t.Fatal(fmt.Errorf("%d records written, want %d", e.Records, len(records)))
	}
	end, err := e.End()
	if err != nil {
		t.Fatal(err)
	}
	return append(content, end...)
}

// Values survive a round trip through any sequence of formats.
func TestEncoderRoundTrip(t *testing.T) {
	values := map[string][]string{
		"code":    {"007", "12", "3", ""},
		"price":   {"1.10", "12.50", "-0.05", "NA"},
		"mixed":   {"1.5", "1.50", "2", ""},
		"count":   {"1", "-20", "900719925474099312", ""},
		"ratio":   {"0.25", "1e-07", "3.5", ""},
		"is_open": {"true", "false", "true", ""},
		"note":    {"a \"quoted\" word", "two\nlines, and a comma", " spaces ", "łódź;\t|\\"},
		"time":    {"2024-03-31T02:30:00.123456+02:00", "2024-03-31 02:30:00", "", "31.3.2024"},
	}
	names := []string{"time", "code", "price", "mixed", "count", "ratio", "is_open", "note"} // not in alphabetical order
	rapid.Check(t, func(t *rapid.T) {
		columns := slices.Clone(names[:rapid.IntRange(1, len(names)).Draw(t, "columns")])
		records := make([][]string, rapid.IntRange(1, 12).Draw(t, "records"))
		for i := range records {
			for _, name := range columns {
				records[i] = append(records[i], rapid.SampledFrom(values[name]).Draw(t, name))
			}
		}
		section := rapid.IntRange(1, 6).Draw(t, "section")
		fields := make([]Field, len(columns))
		for i, name := range columns {
			fields[i].Name = name
		}
		file := "table.csv"
		content := encodeAll(t, file, fields, records, section)
		for _, next := range []string{rapid.SampledFrom([]string{"a.jsonl", "a.parquet", "a.tsv.gz"}).Draw(t, "first"), rapid.SampledFrom([]string{"b.parquet", "b.jsonl.zst", "b.csv"}).Draw(t, "second"), "c.csv"} {
			fields, got := readTable(t, file, content)
			matchRecords(t, file, fields, columns, got, records)
			file, content = next, encodeAll(t, next, fields, got, section)
		}
		fields, got := readTable(t, file, content)
		matchRecords(t, file, fields, columns, got, records)
	})
}

// matchRecords fails unless two tables are equal, apart from missing values, which typed formats store as null.
func matchRecords(t *rapid.T, file string, fields []Field, columns []string, got, want [][]string) {
	for i, f := range fields {
		if f.Name != columns[i] {
			t.Fatalf("%s: column %d is %s, want %s", file, i, f.Name, columns[i])
		}
	}
	if len(got) != len(want) {
		t.Fatalf("%s has %d records, want %d", file, len(got), len(want))
	}
	for i := range got {
		for j := range columns {
			equal := got[i][j] == want[i][j] || (got[i][j] == "" && want[i][j] == "NA")
			if columns[j] == "ratio" { // 1e-07 is the number 0.0000001.
				equal = equal || (strings.Contains(want[i][j], "e") && got[i][j] == "0.0000001")
			}
			if !equal {
				t.Fatalf("%s: %s of record %d is %q, want %q", file, columns[j], i, got[i][j], want[i][j])
			}
		}
	}
}
