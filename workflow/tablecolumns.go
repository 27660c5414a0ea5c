package workflow

import (
	"encoding/json"
	"path"
	"slices"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/formula"
	"github.com/weir-ml/weir/internal/humanize"
)

// checkTableColumns reports unknown columns in the formulas and keys of a check or transform step.
func checkTableColumns(p *reporter, config string, with *node, columns func(file string) []string) {
	var settings struct {
		Data   string
		Header []string
		Read   any
		Expect []string
		Join   []struct {
			Data string
			Read any
		}
		New    map[string]string
		Where  string
		Unique []string
		Group  []string
	}
	if json.Unmarshal([]byte(config), &settings) != nil {
		return // Some settings come from another step.
	}
	if settings.Read != nil { // The column names were read without these options.
		return
	}
	files := []string{settings.Data}
	for _, join := range settings.Join {
		if join.Read != nil {
			return
		}
		files = append(files, join.Data)
	}
	known := slices.Concat(settings.Header, sortedKeys(settings.New))
	for i, file := range files {
		if i == 0 && settings.Header != nil {
			continue
		}
		var names []string
		if hasFixedColumns(file) {
			names = columns(file)
		}
		if names == nil {
			return
		}
		known = append(known, names...)
	}
	check := func(n *node, column string) {
		if found, _ := references(column); n != nil && len(found) == 0 && !slices.Contains(known, column) {
			p.report(n.at, "%s has no column %q%s", path.Base(settings.Data), column, humanize.Suggest(column, known))
		}
	}
	read := func(n *node, text string) {
		f, err := formula.Parse(edition.Newest, unescape(text))
		if found, _ := references(text); err != nil || len(found) > 0 {
			return
		}
		for _, column := range f.Columns() {
			check(n, column.Name)
		}
	}
	item := func(n *node, i int) *node {
		if n != nil && i < len(n.items) {
			return n.items[i]
		}
		return n
	}
	for i, text := range settings.Expect {
		read(item(with.get("expect"), i), text)
	}
	for _, name := range sortedKeys(settings.New) {
		read(with.get("new").get(name), settings.New[name])
	}
	if settings.Where != "" {
		read(with.get("where"), settings.Where)
	}
	for name, list := range map[string][]string{"unique": settings.Unique, "group": settings.Group} {
		for i, column := range list {
			if !slices.Contains(known, column) {
				column, _ = ExactKey(column)
			}
			check(item(with.get(name), i), column)
		}
	}
}
