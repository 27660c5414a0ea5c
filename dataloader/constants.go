package dataloader

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/model"
)

// readConstant fills the words of the next rows of a constant column.
func (c *columnReader) readConstant(rows int) {
	var value parquet.Value
	if c.constant.Value != "" {
		value = parquet.ByteArrayValue([]byte(c.constant.Value))
	}
	if c.isFeature && c.constant.Storage == StoreBoolean && !value.IsNull() {
		value = parquet.BooleanValue(c.constant.Value == "true")
	}
	err := c.convert(&value, c.words[:c.width])
	for row := range rows {
		if copy(c.words[row*c.width:], c.words[:c.width]); err != nil {
			c.reject(row, err)
		}
	}
	c.done = rows
}

// findUnusable returns the constant columns of the first file that cannot be numeric features with the split's
// settings. Earlier editions did not read such columns, so existing workflows do not mention them and must keep
// running.
func (s *splitter) findUnusable(ctx context.Context, open Opener, files []File) (names []string, err error) {
	first := slices.IndexFunc(files, func(f File) bool { return f.options().Constants != nil })
	if first < 0 {
		return nil, nil
	}
	named := slices.Concat(model.Columns(s.categories), s.Ignore, []string{s.Label})
	for _, c := range files[first].options().Constants {
		if slices.Contains(named, c.Name) || s.Missing[c.Name] != "" {
			continue
		}
		numbers, hasMissing, err := s.sampleColumn(ctx, open, files, c.Name)
		if err != nil {
			return nil, err
		}
		if !numbers || hasMissing && cmp.Or(s.Missing[AllColumns], missingFails) == missingFails {
			names = append(names, c.Name)
		}
	}
	return names, nil
}

var errSampled = errors.New("sample size limit reached")

// sampleColumn examines the constants of a column and the first values that a file stores for it. It reports whether
// all values are numbers, and whether any is missing.
func (s *splitter) sampleColumn(ctx context.Context, open Opener, files []File, name string) (numbers, hasMissing bool, err error) {
	l := layout{rules: s.rules(), markers: s.rules().missingMarkers()}
	format, _ := files[0].format() // already validated
	isParquet := format == formatParquet
	values, others, sampled := 0, 0, 0
	add := func(text string) {
		if _, err := l.number(text); errors.Is(err, errMissing) {
			hasMissing = true
		} else if values++; err != nil && !(isParquet && (text == "true" || text == "false")) {
			others++
		}
	}
	for _, f := range files {
		constants := f.options().Constants
		if i := slices.IndexFunc(constants, func(c Constant) bool { return c.Name == name }); i >= 0 {
			add(constants[i].Value)
			continue
		}
		if sampled > 0 {
			continue
		}
		err := readStrings(ctx, open, f, s.rules(), nil, []string{name}, func(fields []string, _ int64, _ *fieldLocator) error {
			before := values
			add(strings.TrimSpace(fields[0]))
			if sampled += values - before; sampled == sampleRecords {
				return errSampled
			}
			return nil
		})
		if ctx.Err() != nil { // The full pass reports any other error.
			return false, false, err
		}
	}
	return values > 0 && others == 0, hasMissing, nil
}

// dropUnusable removes from the features the columns that findUnusable returned.
func (s *splitter) dropUnusable(l *layout) {
	s.features = slices.DeleteFunc(s.features, func(name string) bool {
		drop := slices.Contains(s.unusable, name) && slices.ContainsFunc(l.constants, func(c Constant) bool { return c.Name == name })
		if drop && s.Unused != nil {
			s.Unused(name)
		}
		return drop
	})
}
