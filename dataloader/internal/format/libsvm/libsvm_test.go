package libsvm

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

func TestReadStrings(t *testing.T) {
	for name, c := range map[string]struct {
		content string
		header  []string
		want    [][]string
	}{
		"omitted features are 0": {"+1 1:0.5 3:-2\n-1 2:1\n", []string{"label", "f1", "f2", "f3"}, [][]string{{"1", "0.5", "0", "-2"}, {"-1", "0", "1", "0"}}},
		"comments and qid":       {"# title\n1 qid:7 1:4 # 2:5\n", []string{"label", "f1"}, [][]string{{"1", "4"}}},
		"zero-based":             {"1 0:2 1:3", []string{"label", "f0", "f1"}, [][]string{{"1", "2", "3"}}},
	} {
		r := NewReader("a", strings.NewReader(c.content), nil)
		for _, want := range c.want {
			if got, err := r.ReadStrings(); err != nil || !slices.Equal(got, want) {
				t.Errorf("%s: got %q, error %v, want %q", name, got, err, want)
			}
		}
		if _, err := r.ReadStrings(); !errors.Is(err, io.EOF) || !slices.Equal(r.Header, c.header) {
			t.Errorf("%s: got header %q and error %v at the end, want %q and io.EOF", name, r.Header, err, c.header)
		}
	}
}

func TestReadingContinuesAfterInvalidRecord(t *testing.T) {
	r := NewReader("a", strings.NewReader("1 x:1\n0 1:2\n"), nil)
	var invalid *tabular.RecordError
	if _, err := r.ReadStrings(); !errors.As(err, &invalid) || !strings.HasPrefix(err.Error(), "a:1: ") {
		t.Errorf("got error %v, want a RecordError for line 1", err)
	}
	if got, err := r.ReadStrings(); err != nil || !slices.Equal(got, []string{"0", "2"}) {
		t.Errorf("got %q, error %v, want the second record", got, err)
	}
}
