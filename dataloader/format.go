package dataloader

import (
	"compress/gzip"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/weir-ml/weir/dataloader/internal/directory"
)

// Names of the file formats. They are stored in datasets.
const (
	formatCSV      = "csv"
	formatJSON     = "jsonl"
	formatLibSVM   = "libsvm"
	formatTFRecord = "tfrecord"
	formatNPY      = "npy"
	formatNPZ      = "npz"
	formatParquet  = "parquet"
	formatIDX      = "idx" // pairs of image and label files; see joinLabels
	formatXLSX     = "xlsx"
	formatZip      = "zip" // an archive with one table in another format
)

// TabExtension is the extension of tab-separated files.
const tabExtension = ".tsv"

// formatsWithoutHeader are those whose records name their columns.
var formatsWithoutHeader = []string{formatJSON, formatLibSVM, formatTFRecord}

// formatsWithHeader are those whose files each have their own list of named columns.
var formatsWithHeader = []string{formatCSV, formatXLSX, formatParquet}

// fallbackExtensions are also common for files that are not tables, or are not meant to be read.
var fallbackExtensions = []string{".txt", ".json", ".xlsx", ".zip"}

// endings tells the formats by the ends of names. Those that are read from front to back may be compressed.
var endings = []struct {
	ending, format string
	compressed     bool
}{
	{".csv", formatCSV, true},
	{tabExtension, formatCSV, true},
	{".txt", formatCSV, true},
	{".json", formatJSON, true},
	{".jsonl", formatJSON, true},
	{".ndjson", formatJSON, true},
	{".libsvm", formatLibSVM, true},
	{".svm", formatLibSVM, true},
	{".tfrecord", formatTFRecord, true},
	{".tfrecords", formatTFRecord, true},
	{".npy", formatNPY, true},
	{".npz", formatNPZ, false},
	{".parquet", formatParquet, false},
	{".xlsx", formatXLSX, false},
	{".zip", formatZip, false},
}

// shardSuffix matches the suffix that TensorFlow appends to the files of a sharded dataset.
var shardSuffix = regexp.MustCompile(`-\d{5}-of-\d{5}$`)

// FormatOf returns the format that a file's name indicates, ignoring case. If there is none, the error lists the
// supported extensions.
func FormatOf(path string) (string, error) {
	if idxName.MatchString(baseName(path)) {
		return formatIDX, nil
	}
	name := strings.ToLower(baseName(path))
	bare, _ := cutCompression(name)
	whole := shardSuffix.ReplaceAllString(bare, "")
	for _, e := range endings {
		if strings.HasSuffix(whole, e.ending) && (e.compressed || bare == name) {
			return e.format, nil
		}
	}
	return "", fmt.Errorf("%s: unknown file format; the name must end in %s", baseName(path), Endings())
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
	bare, _ := cutCompression(strings.ToLower(name))
	return slices.Contains(extensions, filepath.Ext(shardSuffix.ReplaceAllString(bare, "")))
}

// Endings lists the supported file extensions, for use in messages.
func Endings() string {
	var compressed, plain []string
	for _, e := range endings {
		if e.compressed {
			compressed = append(compressed, e.ending)
		} else {
			plain = append(plain, e.ending)
		}
	}
	return fmt.Sprintf("%s (each optionally followed by .gz or .zst), %s or -images-idx3-ubyte", strings.Join(compressed, ", "), strings.Join(plain, ", "))
}

// CutCompression splits a trailing .gz or .zst from a file name.
func cutCompression(name string) (bare, compression string) {
	for _, ending := range []string{".gz", ".zst"} {
		if bare, found := strings.CutSuffix(name, ending); found {
			return bare, ending
		}
	}
	return name, ""
}

// baseName returns the last element of a path, or of a URL without its query.
func baseName(path string) string {
	if strings.Contains(path, "://") {
		path, _, _ = strings.Cut(path, "?")
	}
	return filepath.Base(path)
}

// Compressed returns a writer that compresses as the extension of name indicates. Closing it flushes the compressor,
// but does not close w.
func Compressed(name string, w io.Writer) (io.WriteCloser, error) {
	switch _, compression := cutCompression(name); compression {
	case ".gz":
		return gzip.NewWriter(w), nil
	case ".zst":
		return zstd.NewWriter(w)
	}
	return plainWriter{w}, nil
}

type plainWriter struct{ io.Writer }

func (plainWriter) Close() error { return nil }

// maxWindowBytes limits the memory of a zstd decoder. It equals the default limit of the zstd command.
const maxWindowBytes = 128 << 20
