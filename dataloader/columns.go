package dataloader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/format/libsvm"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// discoverColumns determines the columns of headerless files.
func (s *splitter) discoverColumns(ctx context.Context, open Opener, files []File, format string) (err error) {
	if format == formatLibSVM {
		for _, column := range model.Columns(s.categories) {
			if column == libsvm.QueryColumn || column == libsvm.IndexesColumn {
				s.discovered = append(s.discovered, column)
			}
		}
		if slices.Contains(s.discovered, libsvm.IndexesColumn) { // The list replaces the numeric columns, so only the label remains.
			s.discovered = append(s.discovered, libsvm.LabelColumn)
			return nil
		}
	}
	names, lists, err := collectColumns(ctx, open, files, s.rules(), s.BadRecords)
	if err != nil {
		return err
	}
	used := slices.Concat(model.Columns(s.categories), s.Ignore, []string{s.Label})
	names, err = expandVectors(names, func(name string) (int, error) {
		if slices.Contains(used, name) {
			return 0, nil
		}
		return lists[slices.Index(names, name)].VectorLength(), nil
	})
	if format != formatJSON { // Only JSON has a field order that is visible to the user.
		slices.SortFunc(names, compareNames)
	}
	s.discovered = append(names, s.discovered...)
	return err
}

// collectColumns reads headerless files and returns the union of the columns that their records name.
func collectColumns(
	ctx context.Context, open Opener, files []File, rules tabular.Rules, maxBadRecords int,
) (names []string, lists map[int]*tabular.ListStats, err error) {
	bad := &tabular.BadRecords{Allowed: maxBadRecords}
	for _, f := range files {
		var l *tabular.Layout
		bind := func(layout *tabular.Layout) error {
			l = layout
			l.Header, l.Lists, l.Collect, l.Bad = names, lists, true, bad
			return nil
		}
		if _, err := scan(ctx, open, f, rules, bind, func(*tabular.Block) error { return nil }); err != nil {
			return nil, nil, err
		}
		if l != nil { // The file is not empty.
			names, lists = l.Header, l.Lists
		}
	}
	if len(names) == 0 {
		return nil, nil, errNoRecords(bad, files[0].Path)
	}
	return names, lists, nil
}

// expandVectors replaces the name of each vector with the names of its elements. lengthOf returns 0 for other columns.
func expandVectors(names []string, lengthOf func(name string) (int, error)) ([]string, error) {
	var columns []string
	for _, name := range names {
		length, err := lengthOf(name)
		if err != nil {
			return nil, err
		}
		if length == 0 {
			columns = append(columns, name)
		}
		for i := range length {
			columns = append(columns, tabular.ElementName(name, i, length))
		}
	}
	return columns, nil
}

// findUnusable returns the constant columns of the first file that cannot be numeric features with the split's
// settings. Before edition.CompleteTables, such a column is dropped instead of failing the split.
func (s *splitter) findUnusable(ctx context.Context, open Opener, files []File) (names []string, err error) {
	first := slices.IndexFunc(files, func(f File) bool { return f.options().Constants != nil })
	if first < 0 {
		return nil, nil
	}
	configured := slices.Concat(model.Columns(s.categories), s.Ignore, []string{s.Label})
	for _, c := range files[first].options().Constants {
		if slices.Contains(configured, c.Name) || s.Missing[c.Name] != "" {
			continue
		}
		numbers, hasMissing, err := s.sampleColumn(ctx, open, files, c.Name)
		if err != nil {
			return nil, err
		}
		if !numbers || (hasMissing && cmp.Or(s.Missing[AllColumns], missingFails) == missingFails) {
			names = append(names, c.Name)
		}
	}
	return names, nil
}

var errSampled = errors.New("sample size limit reached")

// sampleColumn examines the constants of a column and the first values that a file stores for it. It reports whether
// all values are numbers, and whether any is missing.
func (s *splitter) sampleColumn(ctx context.Context, open Opener, files []File, name string) (numbers, hasMissing bool, err error) {
	l := tabular.Layout{Rules: s.rules(), Markers: s.rules().MissingMarkers()}
	format, _ := files[0].format() // already validated
	isParquet := format == formatParquet
	values, nonNumbers, sampled := 0, 0, 0
	add := func(text string) {
		// Booleans in text are not inferred to be numbers, because that would add a feature to existing workflows.
		isText := model.BooleanAsInteger(text) != text
		if _, err := l.Number(text); errors.Is(err, tabular.ErrMissing) {
			hasMissing = true
		} else {
			values++
			if (err != nil || isText) && !(isParquet && (text == "true" || text == "false")) {
				nonNumbers++
			}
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
		err := readStrings(ctx, open, f, s.rules(), nil, nil, []string{name}, func(fields []string, _ int64, _ *fieldLocator) error {
			prevValues := values
			add(strings.TrimSpace(fields[0]))
			sampled += values - prevValues
			if sampled == sampleRecords {
				return errSampled
			}
			return nil
		})
		if ctx.Err() != nil { // The full pass reports any other error.
			return false, false, err
		}
	}
	return values > 0 && nonNumbers == 0, hasMissing, nil
}

// dropUnusable removes from the features the columns that findUnusable returned.
func (s *splitter) dropUnusable(l *tabular.Layout) error {
	isUnusable := func(name string) bool {
		return slices.Contains(s.unusable, name) && slices.ContainsFunc(l.Constants, func(c Constant) bool { return c.Name == name })
	}
	for _, name := range s.features {
		isWanted := !slices.Contains(s.partitionDates, name) && (s.Features == nil || slices.Contains(s.Features, name))
		if s.Edition.Has(edition.CompleteTables) && isUnusable(name) && isWanted {
			return fmt.Errorf("column %q comes from directory names or later files, and has text or missing values; "+
				"to use it, add it to 'categories' or 'missing'; otherwise add it to 'ignore'", name)
		}
	}
	s.features = slices.DeleteFunc(s.features, func(name string) bool {
		drop := isUnusable(name)
		if drop && s.Unused != nil {
			s.Unused(name)
		}
		return drop
	})
	return nil
}
