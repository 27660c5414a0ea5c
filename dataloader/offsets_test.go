package dataloader

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

func timesCSV(offsets ...string) string {
	var text strings.Builder
	text.WriteString("at,busy\n")
	for i := range 600 {
		fmt.Fprintf(&text, "2026-03-%02dT%02d:00:00%s,%d\n", 1+i%28, i%24, offsets[i%len(offsets)], i%2)
	}
	return text.String()
}

// The model has learned hours in UTC, so it would take 12:00 in Tokyo for 21:00.
func TestLocalTimesAreRejectedAfterTrainingOnOffsets(t *testing.T) {
	useSmallBlocks(t)
	const rejected, mixed = "has no offset from UTC", "some times have an offset from UTC and others have none"
	for _, c := range []struct {
		name        string
		offsets     []string
		change      func(*Description)
		split, read string // the errors
	}{
		{name: "one offset", offsets: []string{"+09:00"}, read: rejected},
		{name: "summer and winter", offsets: []string{"Z", "+01:00"}, read: rejected},
		{name: "own markers", offsets: []string{"-0330"}, change: func(d *Description) { d.MissingValues = []string{} }, read: rejected},
		{name: "UTC", offsets: []string{"Z", "+00:00", ""}},
		{name: "zone", offsets: []string{"+09:00", ""}, change: func(d *Description) { d.Zone = "Asia/Tokyo" }},
		{name: "earlier edition", offsets: []string{"+09:00"}, change: func(d *Description) { d.Edition = edition.RequiredOffsets - 1 }},
		{name: "mixed", offsets: []string{"+09:00", ""}, split: mixed},
	} {
		for _, cache := range []*BlockCache{nil, {Store: newMemoryBlocks(), Threads: 2}} {
			t.Run(c.name, func(t *testing.T) {
				file := writeFile(t, "a.csv", timesCSV(c.offsets...))
				d := Description{Edition: edition.Newest, Files: []File{file}, Label: "busy", Categories: []string{"hour(at)"}, Holdout: 0.2, Blocks: cache}
				if c.change != nil {
					c.change(&d)
				}
				d, err := d.Identified(t.Context(), openFile)
				if err != nil {
					t.Fatal(err)
				}
				parts, err := Divide(t.Context(), openFile, d)
				if (err != nil) != (c.split != "") || !strings.Contains(fmt.Sprint(err), c.split) {
					t.Fatalf("split: got %v, want %q", err, c.split)
				}
				if err != nil {
					return
				}
				mustOpen(t, openFile, parts.Train)
				_, err = DescribeLike(t.Context(), openFile, []File{writeFile(t, "local.csv", timesCSV(""))}, nil, parts.Train.Schema)
				if (err != nil) != (c.read != "") || !strings.Contains(fmt.Sprint(err), c.read) {
					t.Errorf("local times: got %v, want %q", err, c.read)
				}
			})
		}
	}
}
