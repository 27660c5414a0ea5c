package tabular

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
)

func TestEditDistance(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want int
	}{{"", "", 0}, {"", "ab", 2}, {"label", "label", 0}, {"lable", "label", 2}, {"kitten", "sitting", 3}, {"abc", "b", 2}} {
		if got := editDistance(c.a, c.b); got != c.want {
			t.Errorf("%q to %q: %d, want %d", c.a, c.b, got, c.want)
		}
	}
}

func TestBadRecordsSkipsOnlyRecordErrorsUpToTheLimit(t *testing.T) {
	bad, invalid := &BadRecords{Allowed: 1}, &RecordError{Err: ErrMissing}
	for _, fatal := range []error{io.ErrUnexpectedEOF, &RecordError{Err: &ClassError{Err: ErrMissing}}} {
		if err := bad.Skip(0, fatal); !errors.Is(err, fatal) {
			t.Errorf("got error %v, want %v", err, fatal)
		}
	}
	if err := bad.Skip(3, invalid); err != nil || !slices.Equal(bad.Indexes, []int64{3}) {
		t.Errorf("within the limit: got error %v and indexes %v", err, bad.Indexes)
	}
	if err := bad.Skip(4, invalid); err == nil || !strings.Contains(err.Error(), "bad_records allows 1") {
		t.Errorf("above the limit: got error %v", err)
	}
}
