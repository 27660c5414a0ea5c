package directory

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// The two writers below put files straight into a table's directory, and record afterward which files are committed.
// Unlike the logs of Formats, these commit logs only select files, so the selected files are a plain table.
// python/weir/_shared/commitlogs.py has the same rules.
var (
	// SparkSink is the output of a streaming query. Its log has one file per batch, named N or N.compact.
	SparkSink = Format{"Spark Structured Streaming", "_spark_metadata", "[0-9]*"}
	// Databricks writes the markers _started_ID and _committed_ID into each directory that a transaction changes.
	Databricks = Format{"Databricks DBIO", ".", "_*ted_[0-9]*"}
)

// transactionID finds the transaction in the name of a data file of Databricks.
var transactionID = lazyregexp.New(`-tid-(\d+)-`)

// LogError means that a commit log is damaged or incomplete.
type LogError struct{ Path, Problem string }

func (e *LogError) Error() string {
	return fmt.Sprintf("%s: %s; restore the commit log, or specify the data files with a glob pattern to read them without it", e.Path, e.Problem)
}

// Commits is the result of ApplyCommits.
type Commits struct {
	Files []string
	// Excluded are the files that are uncommitted or removed.
	Excluded []string
	// Missing names the committed files of a SparkSink that are not among the files passed to ApplyCommits.
	Missing []string
}

// ApplyCommits applies the commit logs of a tree to the files that Walk has selected. All paths are below the root.
func ApplyCommits(tree Tree, open func(name string) (io.ReadCloser, error), files []string) (Commits, error) {
	below := make(map[string][]string) // the files at any depth, by directory
	for _, file := range files {
		for dir := file; dir != path.Dir(dir); {
			dir = path.Dir(dir)
			below[dir] = append(below[dir], file)
		}
	}
	r := commitReader{tree: tree, open: open, isExcluded: make(map[string]bool)}
	for _, dir := range slices.Sorted(maps.Keys(below)) {
		names, dirs, err := tree.List(dir)
		if err == nil {
			err = r.applyMarkers(dir, names)
		}
		if err == nil && slices.Contains(dirs, SparkSink.Dir) {
			err = r.applySink(dir, below[dir])
		}
		if err != nil {
			return Commits{}, err
		}
	}
	c := Commits{Missing: r.missing}
	for _, file := range files {
		if r.isExcluded[file] {
			c.Excluded = append(c.Excluded, file)
		} else {
			c.Files = append(c.Files, file)
		}
	}
	return c, nil
}

type commitReader struct {
	tree       Tree
	open       func(name string) (io.ReadCloser, error)
	isExcluded map[string]bool
	missing    []string
}

// applyMarkers excludes the files of one directory that a transaction has removed, or has written but not committed. If a
// file's transaction has no marker, the file is kept, because VACUUM deletes old markers.
func (r *commitReader) applyMarkers(dir string, names []string) error {
	hasMarker, isAdded := make(map[string]bool), make(map[string]bool)
	for _, name := range names {
		if id, ok := strings.CutPrefix(name, "_started_"); ok {
			hasMarker[id] = true
		}
		id, ok := strings.CutPrefix(name, "_committed_")
		if !ok || strings.Contains(id, ".") {
			continue
		}
		content, err := r.readMarker(path.Join(dir, name))
		if err != nil {
			return err
		}
		if len(content) == 0 { // The commit is in progress.
			continue
		}
		var commit struct{ Added, Removed []string }
		if json.Unmarshal(content, &commit) != nil {
			return &LogError{path.Join(dir, name), "the marker is damaged"}
		}
		hasMarker[id] = true
		for _, file := range commit.Added {
			isAdded[file] = true
		}
		for _, file := range commit.Removed {
			r.isExcluded[path.Join(dir, file)] = true
		}
	}
	for _, name := range names {
		if match := transactionID().FindStringSubmatch(name); match != nil && hasMarker[match[1]] && !isAdded[name] {
			r.isExcluded[path.Join(dir, name)] = true
		}
	}
	return nil
}

func (r *commitReader) readMarker(name string) ([]byte, error) {
	const maxMarkerBytes = 256 << 20
	content, err := r.open(name)
	if err != nil {
		return nil, err
	}
	defer content.Close() // read only
	return io.ReadAll(io.LimitReader(content, maxMarkerBytes))
}

// applySink excludes the files below dir that the sink's log does not list.
func (r *commitReader) applySink(dir string, files []string) error {
	batches, err := r.batches(path.Join(dir, SparkSink.Dir))
	if err != nil {
		return err
	}
	committed := make(map[string]bool)
	for _, batch := range batches {
		if err := r.readBatch(batch, committed); err != nil {
			return err
		}
	}
	isPresent := make(map[string]bool, len(files))
	for _, file := range files {
		isPresent[file] = true
	}
	unlisted := maps.Clone(isPresent)
	for _, uri := range slices.Sorted(maps.Keys(committed)) {
		// The log has absolute paths, but the table may have been moved. The longest suffix that exists is the file.
		suffix := uri
		for suffix != "" && !isPresent[path.Join(dir, suffix)] {
			_, suffix, _ = strings.Cut(suffix, "/")
		}
		if suffix == "" {
			r.missing = append(r.missing, path.Base(uri))
		}
		delete(unlisted, path.Join(dir, suffix))
	}
	maps.Copy(r.isExcluded, unlisted)
	return nil
}

// batches returns the newest compact file of a log, which includes all earlier batches, and the batches after it.
func (r *commitReader) batches(log string) ([]string, error) {
	names, _, err := r.tree.List(log)
	if err != nil {
		return nil, err
	}
	byNumber := make(map[int]string)
	first, last := 0, -1
	for _, name := range names {
		digits, isCompact := strings.CutSuffix(name, ".compact")
		number, err := strconv.Atoi(digits)
		if err != nil { // a temporary file or a checksum
			continue
		}
		byNumber[number] = name
		last = max(last, number)
		if isCompact {
			first = max(first, number)
		}
	}
	var batches []string
	for number := first; number <= last; number++ {
		if byNumber[number] == "" {
			return nil, &LogError{log, fmt.Sprintf("batch %d is missing", number)}
		}
		batches = append(batches, path.Join(log, byNumber[number]))
	}
	return batches, nil
}

// readBatch updates a set of decoded URIs. A batch has a line with its version, and then a line of JSON for each file.
func (r *commitReader) readBatch(name string, committed map[string]bool) error {
	content, err := r.open(name)
	if err != nil {
		return err
	}
	defer content.Close() // read only
	lines := bufio.NewScanner(content)
	lines.Scan()
	if lines.Err() == nil && lines.Text() != "v1" {
		return &LogError{name, "the first line is not the version v1"}
	}
	for line := 2; lines.Scan() && lines.Err() == nil; line++ {
		var entry struct{ Path, Action string }
		if json.Unmarshal(lines.Bytes(), &entry) != nil || entry.Path == "" {
			return &LogError{name, fmt.Sprintf("line %d is damaged", line)}
		}
		if entry.Action == "delete" {
			delete(committed, unescape(entry.Path))
		} else {
			committed[unescape(entry.Path)] = true
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	return nil
}
