package dataloader

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model"
)

// findNested gives model.KindJSON to each text column that has a list or an object in any record of the files.
func (s *splitter) findNested(ctx context.Context, open Opener, files []File, format string) error {
	if !slices.Contains([]string{formatJSON, formatParquet, formatZip}, format) {
		return nil
	}
	for _, f := range files {
		if !s.hasPlainText() {
			break
		}
		if err := s.findNestedIn(ctx, open, f, format); err != nil {
			return err
		}
	}
	return nil
}

func (s *splitter) hasPlainText() bool {
	return slices.ContainsFunc(s.raw, func(c model.RawColumn) bool { return c.Kind == model.KindRawText })
}

// findNestedIn does the work of findNested for one file. It reads only as much of the file as necessary.
func (s *splitter) findNestedIn(ctx context.Context, open Opener, f File, format string) error {
	rules := s.rules()
	rules.Exact, rules.JSON = true, s.Text
	in, err := openInput(ctx, open, f, rules)
	if err != nil {
		return err
	}
	defer in.close()
	r, err := in.newReader()
	if r == nil {
		return err
	}
	format = cmp.Or(in.innerFormat, format)
	if format != formatJSON && format != formatParquet {
		return nil
	}
	at, err := project(r, model.Schema{Raw: s.raw}.RawNames(), nil)
	if err != nil {
		return err
	}
	for ctx.Err() == nil && s.hasPlainText() {
		_, err := r.ReadStrings()
		if errors.Is(err, io.EOF) {
			break
		}
		_, isInvalid := errors.AsType[*tabular.RecordError](err) // The split has already counted such records.
		if err != nil && !isInvalid {
			return err
		}
		for i, column := range at.columns {
			if r.Columns().Shapes[column] >= tabular.List {
				s.raw[i].Kind = model.KindJSON
			}
		}
		if format == formatParquet { // The shapes come from its schema.
			break
		}
	}
	return context.Cause(ctx)
}

// isRequestLog reports whether a file has the records that a deployment has logged.
func isRequestLog(l *tabular.Layout) bool { return slices.Contains(l.Header, "weir_answer") }

// loggedJSON returns the value that a request had, given the JSON form of its field in a request log. The log stores an
// input of model.KindJSON as a string of JSON text.
func loggedJSON(form string) string {
	var text string
	if json.Unmarshal([]byte(form), &text) != nil { // It is null, or a step has already parsed it.
		return form
	}
	return text
}

// canonicalJSON removes the differences between writers in white space, escapes and the order of keys. It returns text
// that is not standard JSON unchanged.
func canonicalJSON(text string) string {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	var value any
	if decoder.Decode(&value) != nil {
		return text
	}
	content, _ := json.Marshal(value) // A decoded value always marshals.
	return string(content)
}
