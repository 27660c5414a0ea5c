package operator

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// checkTableColumns reports unknown columns in the formulas and keys of a check or transform step.
func checkTableColumns(p *syntax.Reporter, config string, with *syntax.Node, columns func(file string) []string) {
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
	known := slices.Concat(settings.Header, slices.Sorted(maps.Keys(settings.New)))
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
	check := func(n *syntax.Node, column string) {
		if found, _ := expression.References(column); n != nil && len(found) == 0 && !slices.Contains(known, column) {
			p.Report(n.At, "%s has no column %q%s", path.Base(settings.Data), column, humanize.Suggest(column, known))
		}
	}
	read := func(n *syntax.Node, text string) {
		f, err := formula.Parse(expression.Unescape(text))
		if found, _ := expression.References(text); err != nil || len(found) > 0 {
			return
		}
		for _, column := range f.Columns() {
			check(n, column.Name)
		}
	}
	item := func(n *syntax.Node, i int) *syntax.Node {
		if n != nil && i < len(n.Items) {
			return n.Items[i]
		}
		return n
	}
	for i, text := range settings.Expect {
		read(item(with.Get("expect"), i), text)
	}
	for _, name := range slices.Sorted(maps.Keys(settings.New)) {
		read(with.Get("new").Get(name), settings.New[name])
	}
	if settings.Where != "" {
		read(with.Get("where"), settings.Where)
	}
	for name, list := range map[string][]string{"unique": settings.Unique, "group": settings.Group} {
		for i, column := range list {
			if !slices.Contains(known, column) {
				column, _ = ExactKey(column)
			}
			check(item(with.Get(name), i), column)
		}
	}
}

// tableFiles documents a setting that names the files of a table.
const tableFiles = "File, directory or glob to read. All files must have the same format: .csv or .tsv with a header, .jsonl, .parquet, .xlsx, " +
	"a Delta Lake table, or any other format that the split operator reads. " +
	"A set of a split step, such as ${steps.split.test}, is read as a table with its original columns."

var headerSetting = Setting{
	Name: "header", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtLeast: 1, AtMost: dataloader.MaxColumns},
	Doc: "Column names, for CSV files without a header row.",
}

// toSetting returns the setting "to", the name of an output table, with the given default.
func toSetting(name string) Setting {
	return Setting{
		Name: "to", Default: name, Type: Type{Kind: Text},
		Doc: "Name of the output file, or a URL such as s3://bucket/dir/table.parquet to also write it to a bucket, replacing any object there. " +
			"The extension selects the format: .parquet, or .csv, .tsv or .jsonl with an optional .gz or .zst.",
	}
}

// TableName returns the file name in the setting "to", and whether the setting is the URL of an object in a bucket.
func TableName(to string) (name string, isURL bool) {
	if scheme, _, found := strings.Cut(to, "://"); !found || !slices.Contains([]string{"s3", "gs", "azblob"}, scheme) {
		return to, false
	}
	u, err := url.Parse(to)
	if err != nil || u.Fragment != "" || u.User != nil || strings.HasSuffix(u.Path, "/") || u.Path == "" {
		return "", true
	}
	return path.Base(u.Path), true
}

// CheckTo returns an error unless a table can be written under a value of the setting "to".
func CheckTo(to string) error {
	name, isURL := TableName(to)
	if isURL && name == "" {
		return errors.New("the URL must name one file and contain no credentials; write s3://BUCKET/DIRECTORY/table.parquet")
	}
	return dataloader.CheckWritable(name)
}

// toRule rejects an output file whose format cannot be written, unless its name comes from another step.
func toRule(config map[string]any, _ *syntax.Node) (setting, problem string) {
	name, _ := config["to"].(string)
	if found, _ := expression.References(name); len(found) > 0 {
		return "", ""
	}
	if err := CheckTo(expression.Unescape(name)); err != nil {
		return "to", err.Error()
	}
	return "", ""
}

// readSetting describes a dataloader.ReadOptions.
var readSetting = Setting{
	Name: "read", Optional: true, Unlisted: true,
	Doc: "Format of the files, and parsing options for CSV and .xlsx files. " +
		"Options that are not set are inferred from the start of each file, and the step reports what it inferred.",
	Type: ObjectOf(
		Setting{Name: "format", Unlisted: true, Type: OneOf(dataloader.Formats()...), Doc: "Format of the files, whatever their names, such as tsv for a file named day_0. Compression is detected. Default: the format that each name indicates."},
		Setting{Name: "decimal", Type: OneOf(".", ","), Doc: `Decimal mark. "," reads 1.234,5 and "." reads 1,234.5 as 1234.5. Columns of text are not changed.`},
		Setting{Name: "thousands", Type: OneOf(".", ","), Doc: "Thousands separator. Setting it to a period makes the comma the decimal mark, and vice versa. Spaces and apostrophes are always accepted."},
		Setting{Name: "separator", Type: Type{Kind: Text, Pattern: dataloader.SeparatorPattern, Form: dataloader.SeparatorForm}, Doc: `Text between the fields of a CSV file, such as ";", "::" or "\x01". tab is a tab, and space is any number of spaces.`},
		Setting{Name: "quote", Unlisted: true, Since: edition.AnySeparator, Type: OneOf(dataloader.Quotes()...), Doc: "none reads quotes as ordinary characters. double accepts quoted fields even if their lines look like records."},
		Setting{Name: "duplicate_files", Unlisted: true, Since: edition.DistinctFiles, Type: OneOf(dataloader.DuplicatePolicies()...), Doc: "keep reads every file, even one with the same content and partition values as another. Default: skip."},
		Setting{Name: "skip_rows", Type: Type{Kind: Integer, Range: Between(0, 1<<20)}, Doc: "Number of lines above the header, including empty ones."},
		Setting{Name: "sheet", Type: Type{Kind: Text}, Doc: "Sheet of an .xlsx file. The default is the first visible one with content."},
	),
}

// scoredHeaderSetting and scoredReadSetting belong to the operators that score a model on a dataset or a table.
var (
	scoredHeaderSetting = Setting{
		Name: "header", Type: headerSetting.Type,
		Doc: "Column names, if the data is a table of CSV files without a header row. Default: those of the model's training files.",
	}
	scoredReadSetting = Setting{
		Name: "read", Optional: true, Type: readSetting.Type,
		Doc: "Format and parsing options, if the data is a table. Options that are not set are inferred, or taken from the model's training files.",
	}
)

// formulaRule validates a list of formulas, except those that come from another step. Their results must be of the
// given kind, unless it is 0.
func formulaRule(setting string, value any, kind formula.Kind) (string, string) {
	formulas, _ := value.([]any)
	for _, item := range formulas {
		text, ok := item.(string)
		if found, _ := expression.References(text); !ok || len(found) > 0 {
			continue
		}
		if problem := formulaProblem(expression.Unescape(text), kind); problem != "" {
			return setting, problem
		}
	}
	return "", ""
}

func formulaProblem(text string, kind formula.Kind) string {
	switch f, err := formula.Parse(text); {
	case err != nil:
		return fmt.Sprintf("%s: %v", syntax.Shorten(text), err)
	case kind != 0 && f.Kind() != kind:
		return fmt.Sprintf("%s: the result is %s, but must be %s", syntax.Shorten(text), f.Kind(), kind)
	}
	return ""
}

// hasFixedColumns reports whether the format of a file declares the columns of all its records in one place.
func hasFixedColumns(file string) bool {
	name := strings.ToLower(file)
	for _, extension := range []string{".gz", ".zst", ".bz2"} {
		name = strings.TrimSuffix(name, extension)
	}
	return slices.Contains([]string{".csv", ".tsv", ".parquet"}, path.Ext(name))
}
