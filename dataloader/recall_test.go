package dataloader

import (
	"context"
	"reflect"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

func TestOnlyNewEditionsRecordReadSettings(t *testing.T) {
	header := []string{"y", "a"}
	for _, c := range []struct {
		description Description
		want        *model.ReadSettings
	}{
		{Description{Edition: edition.Newest, Label: "y"}, nil},
		{Description{Edition: edition.Newest, Label: "y", Header: header}, &model.ReadSettings{Header: header, Labels: []string{"y"}}},
		{Description{Edition: edition.Newest, Read: ReadOptions{Format: "tsv"}}, &model.ReadSettings{Format: "tsv"}},
	} {
		if got := (&splitter{Description: c.description}).readSettings(); !reflect.DeepEqual(got, c.want) {
			t.Errorf("edition %d: got %+v, want %+v", c.description.Edition, got, c.want)
		}
	}
}

// pipeInput can be read only once, like standard input.
type pipeInput struct{ *strings.Reader }

func (pipeInput) Size() int64  { return -1 }
func (pipeInput) Close() error { return nil }

func TestReadRecordsWithTrainingSettings(t *testing.T) {
	const many = sampleBytes // records, which exceed the replayed start of a stream
	for _, c := range []struct{ title, trained, given, text, want, error string }{
		{title: "all columns", trained: "y id b a", text: "0,7,2,1\n", want: "12"},
		{title: "without the label", trained: "y id b a", text: "7,2,1\n", want: "12"},
		{title: "only the inputs", trained: "y id b a", text: "1,2\n", want: "12"},
		{title: "own header", trained: "y id b a", text: "b,a\n2,1\n", want: "12"},
		{title: "long stream", trained: "y id b a", text: strings.Repeat("0,7,2,1\n", many), want: strings.Repeat("12", many)},
		{title: "other fields", trained: "y id b a", text: "1,2,3,4,5\n", error: "has 5 values, but there are 4"},
		{title: "same order", trained: "y a b", text: "1,2\n", want: "12"},
		{title: "ambiguous order", trained: "y b a", text: "2,1\n", error: "could be in the order of"},
		{title: "explicit header", trained: "y b a", given: "b a", text: "2,1\n", want: "12"},
	} {
		t.Run(c.title, func(t *testing.T) {
			p := Preparation{Inputs: []string{"a", "b"}, Trained: &model.ReadSettings{Header: strings.Fields(c.trained), Labels: []string{"y"}}}
			if c.given != "" {
				p.Header = strings.Fields(c.given)
			}
			pipe := pipeInput{strings.NewReader(c.text)}
			open := func(context.Context, string) (Input, error) { return pipe, nil }
			var got strings.Builder
			err := p.ReadRecords(t.Context(), open, "-", nil, func(string) {}, func(fields []string, _ func(int, error) error) error {
				got.WriteString(strings.Join(fields, ""))
				return nil
			})
			if got.String() != c.want || (err == nil) != (c.error == "") || (err != nil && !strings.Contains(err.Error(), c.error)) {
				t.Errorf("got %.20q and error %v, want %.20q and error %q", got.String(), err, c.want, c.error)
			}
		})
	}
}
