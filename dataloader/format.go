package dataloader

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/dialect"
	"github.com/weir-ml/weir/dataloader/internal/directory"
	"github.com/weir-ml/weir/dataloader/internal/format/jsonl"
	"github.com/weir-ml/weir/dataloader/internal/format/npy"
	"github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/dataloader/internal/format/tfrecord"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/text/textfile"
)

// formats lists the supported file formats, in the order in which Endings names them. To add one, see CONTRIBUTING.md.
var formats = []fileFormat{
	{formatCSV, []string{".csv", ".tsv", ".txt"}, isTextual | hasHeader, (*input).openCSV},
	{formatJSON, []string{".json", ".jsonl", ".ndjson"}, isTextual | headerless, (*input).openJSON},
	{formatLibSVM, []string{".libsvm", ".svm"}, isTextual | headerless, (*input).openLibSVM},
	{"tfrecord", []string{".tfrecord", ".tfrecords"}, headerless, openStream(tfrecord.NewReader)},
	{"npy", []string{".npy"}, 0, openStream(npy.NewReader)},
	{"npz", []string{".npz"}, randomAccess, (*input).openNPZ},
	{formatParquet, []string{".parquet"}, randomAccess | hasHeader, (*input).openParquet},
	{formatXLSX, []string{".xlsx"}, randomAccess | hasHeader, (*input).openSheet},
	{formatZip, []string{".zip"}, randomAccess, nil}, // holds one table in another format; see unzip
	{formatIDX, nil, 0, (*input).openIDX},            // pairs of image and label files; see idxName
}

// Names of the formats that other code refers to.
const (
	formatCSV     = "csv"
	formatJSON    = "jsonl"
	formatLibSVM  = "libsvm"
	formatParquet = "parquet"
	formatIDX     = "idx"
	formatXLSX    = "xlsx"
	formatZip     = "zip"
)

// Values of ReadOptions.Format that are variants of another format.
const (
	formatTSV       = "tsv"
	formatJSONArray = "json"
)

// Formats returns the values of ReadOptions.Format. IDX is not among them, because only the names of its files pair
// images with labels.
func Formats() []string {
	var names []string
	for _, f := range formats {
		switch f.name {
		case formatCSV:
			names = append(names, f.name, formatTSV)
		case formatJSON:
			names = append(names, formatJSONArray, f.name)
		case formatIDX:
		default:
			names = append(names, f.name)
		}
	}
	return names
}

// storedFormat returns the name under which datasets store a value of ReadOptions.Format.
func storedFormat(stated string) string {
	switch stated {
	case formatTSV:
		return formatCSV
	case formatJSONArray:
		return formatJSON
	}
	return stated
}

// MaxColumns is the maximum number of columns in any format.
const MaxColumns = tabular.MaxColumns

// fileFormat describes how to recognize and open the files of one format.
type fileFormat struct {
	name       string // stored in datasets, so it must not change
	extensions []string
	traits     formatTraits
	open       func(*input, payload) (tabular.Reader, error)
}

// formatTraits is a set of properties of a file format.
type formatTraits uint8

const (
	isTextual    formatTraits = 1 << iota // Files are text, so the magic bytes of another format are an error.
	randomAccess                          // Files are read with ReadAt, and cannot have the suffix .gz or .zst.
	hasHeader                             // Each file has its own header. The reader must append Layout.Constants.
	headerless                            // Records name their columns, so finding all columns takes a full pass.
)

// formatNamed returns the format with the given name, or CSV if there is none.
func formatNamed(name string) fileFormat {
	return formats[max(slices.IndexFunc(formats, func(f fileFormat) bool { return f.name == name }), 0)]
}

func (f fileFormat) has(trait formatTraits) bool { return f.traits&trait != 0 }

// fallbackExtensions are also common for files that are not tables, or are not meant to be read.
var fallbackExtensions = []string{".txt", ".json", ".xlsx", ".zip"}

// shardSuffix matches the suffix that TensorFlow appends to the files of a sharded dataset.
var shardSuffix = regexp.MustCompile(`-\d{5}-of-\d{5}$`)

// FormatOf returns the format that a file's name indicates, ignoring case. If there is none, the error lists the
// supported extensions.
func FormatOf(path string) (string, error) {
	if idxName.MatchString(baseName(path)) {
		return formatIDX, nil
	}
	name := strings.ToLower(baseName(path))
	base, _ := tabular.CutCompression(name)
	extension := filepath.Ext(shardSuffix.ReplaceAllString(base, ""))
	for _, f := range formats {
		if slices.Contains(f.extensions, extension) && (base == name || !f.has(randomAccess)) {
			return f.name, nil
		}
	}
	return "", errUnknownFormat(path, formatTSV)
}

func errUnknownFormat(path, example string) error {
	return fmt.Errorf("%s: unknown file format; state it, as in read: {format: %s}, or end the name in %s", baseName(path), example, Endings())
}

// RequireParquet checks a file whose name indicates no format, which is read only if it is Parquet. The error proposes the format
// that its content suggests.
func RequireParquet(ctx context.Context, open Opener, path string) error {
	file, err := open(ctx, path)
	if err != nil {
		return errors.Join(errUnknownFormat(path, formatTSV), err)
	}
	defer file.Close() // read only
	_, head, err := decompress(baseName(path), file)
	if err != nil && !errors.As(err, new(*tabular.EmptyFileError)) {
		return err
	}
	text := textfile.Decode(string(head))
	line, _, _ := strings.Cut(text, "\n")
	switch {
	case strings.HasPrefix(text, parquet.Magic):
		return nil
	case dialect.IsLibSVM(text):
		return errUnknownFormat(path, formatLibSVM)
	case strings.HasPrefix(text, "{") || jsonl.ArrayStart.Match(head):
		return errUnknownFormat(path, formatJSON)
	case text == "" || strings.Contains(line, "\t"):
		return errUnknownFormat(path, formatTSV)
	}
	return errUnknownFormat(path, formatCSV)
}

// IsParquet reports whether a file begins like Parquet.
func IsParquet(ctx context.Context, open Opener, path string) (bool, error) {
	file, err := open(ctx, path)
	if err != nil {
		return false, err
	}
	defer file.Close() // read only
	head := make([]byte, len(parquet.Magic))
	if _, err := file.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	return string(head) == parquet.Magic, nil
}

// RankOf returns how likely a file in a directory is to hold records: 2 for an extension such as .csv; 1 for an
// extension such as .txt or .json, which is read only if no file has rank 2; and 0 for hidden files and unsupported
// formats.
func RankOf(path string) int {
	name := strings.ToLower(baseName(path))
	if _, err := FormatOf(path); err != nil || strings.HasPrefix(name, ".") {
		return int(directory.Never)
	}
	if !hasExtension(name, fallbackExtensions...) {
		return int(directory.Always)
	}
	for _, prefix := range []string{"_", "~$", "readme", "license", "licence"} { // ~$ starts Excel's lock files.
		if strings.HasPrefix(name, prefix) {
			return int(directory.Never)
		}
	}
	return int(directory.Fallback)
}

// hasExtension reports whether name has one of the extensions, ignoring a compression or shard suffix.
func hasExtension(name string, extensions ...string) bool {
	bare, _ := tabular.CutCompression(strings.ToLower(name))
	return slices.Contains(extensions, filepath.Ext(shardSuffix.ReplaceAllString(bare, "")))
}

// Endings lists the supported file extensions, for use in messages.
func Endings() string {
	var compressed, plain []string
	for _, f := range formats {
		if f.has(randomAccess) {
			plain = append(plain, f.extensions...)
		} else {
			compressed = append(compressed, f.extensions...)
		}
	}
	return fmt.Sprintf("%s (each optionally followed by .gz or .zst), %s or -images-idx3-ubyte", strings.Join(compressed, ", "), strings.Join(plain, ", "))
}

// baseName returns the last element of a path, or of a URL without its query.
func baseName(path string) string {
	if strings.Contains(path, "://") {
		path, _, _ = strings.Cut(path, "?")
	}
	return filepath.Base(path)
}
