package dataloader

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/weir-ml/weir/model"
)

// discoverColumns determines the columns of headerless files.
func (s *splitter) discoverColumns(ctx context.Context, open Opener, files []File, format string) (err error) {
	if format == formatLibSVM {
		for _, column := range model.Columns(s.categories) {
			if column == libsvmQuery || column == libsvmIndexes {
				s.discovered = append(s.discovered, column)
			}
		}
		if slices.Contains(s.discovered, libsvmIndexes) { // The list replaces the numeric columns, so only the label remains.
			s.discovered = append(s.discovered, libsvmLabel)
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
		return lists[slices.Index(names, name)].vectorLength(), nil
	})
	if format != formatJSON { // Only JSON has a field order that is visible to the user.
		slices.SortFunc(names, compareNames)
	}
	s.discovered = append(names, s.discovered...)
	return err
}

// collectColumns reads headerless files and returns the union of the columns that their records name.
func collectColumns(ctx context.Context, open Opener, files []File, rules rules, allowed int) (names []string, lists map[int]*listStats, err error) {
	bad := &badRecords{allowed: allowed}
	for _, f := range files {
		var l *layout
		bind := func(layout *layout) error {
			l = layout
			l.header, l.lists, l.collect, l.bad = names, lists, true, bad
			return nil
		}
		if _, err := scan(ctx, open, f, rules, bind, func(*block) error { return nil }); err != nil {
			return nil, nil, err
		}
		if l != nil { // The file is not empty.
			names, lists = l.header, l.lists
		}
	}
	if len(names) == 0 {
		return nil, nil, bad.noRecords(files[0].Path)
	}
	return names, lists, nil
}

// compareNames compares names in natural order, so that f9 sorts before f10.
func compareNames(a, b string) int {
	isDigit := func(r rune) bool { return r >= '0' && r <= '9' }
	for a != "" && b != "" {
		wordA, wordB := strings.IndexFunc(a, isDigit), strings.IndexFunc(b, isDigit)
		if wordA < 0 || wordB < 0 || a[:wordA] != b[:wordB] {
			break
		}
		a, b = strings.TrimLeft(a[wordA:], "0"), strings.TrimLeft(b[wordB:], "0")
		restA, restB := strings.TrimLeftFunc(a, isDigit), strings.TrimLeftFunc(b, isDigit)
		numberA, numberB := a[:len(a)-len(restA)], b[:len(b)-len(restB)]
		if numberA != numberB {
			return cmp.Or(cmp.Compare(len(numberA), len(numberB)), cmp.Compare(numberA, numberB))
		}
		a, b = restA, restB
	}
	return cmp.Compare(a, b)
}
