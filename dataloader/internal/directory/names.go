package directory

import (
	"path"
	"slices"
	"strings"
)

// This file classifies the files whose names indicate no supported format. python/weir/_shared/directories.py has the
// same lists of auxiliary files and leftovers.

var (
	auxiliaryPrefixes = []string{".", "_", "~$", "readme", "license", "licence"}
	auxiliarySuffixes = []string{"$folder$", "thumbs.db", "desktop.ini", ".crc", ".md", ".py", ".ipynb", ".sh", ".sql", ".toml", ".yaml", ".yml"}
	leftoverSuffixes  = []string{".tmp", ".temp", ".part", ".partial", ".inprogress", "._copying_", ".crdownload", ".bak", ".old", ".orig", "~"}
	foreignSuffixes   = []string{".orc", ".avro", ".arrow", ".feather", ".csv.bz2", ".csv.xz", ".tsv.bz2", ".tsv.xz", ".jsonl.bz2", ".jsonl.xz"}
)

// IsAuxiliary reports whether a file is a marker, documentation or code, so that skipping it needs no warning.
func IsAuxiliary(file string) bool {
	name := strings.ToLower(path.Base(file))
	hasPrefix := slices.ContainsFunc(auxiliaryPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	return hasPrefix || hasSuffix(name, auxiliarySuffixes)
}

// MayBeParquet reports whether a file should be read if its content turns out to be Parquet. An incomplete file or a
// backup is never read, because it would repeat the records of another file.
func MayBeParquet(file string) bool {
	return !IsAuxiliary(file) && !hasSuffix(strings.ToLower(file), leftoverSuffixes)
}

// IsForeignTable reports whether a file is a table in a format that Weir cannot read.
func IsForeignTable(file string) bool { return hasSuffix(strings.ToLower(file), foreignSuffixes) }

func hasSuffix(name string, suffixes []string) bool {
	return slices.ContainsFunc(suffixes, func(suffix string) bool { return strings.HasSuffix(name, suffix) })
}
