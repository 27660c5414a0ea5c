// Package delta replays the transaction log of a Delta Lake table to find the data files of its latest version. It
// follows the Delta Transaction Log Protocol and performs no I/O: the caller supplies a Log. Start with Segment and Replay.
package delta

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// Log opens the files of the directory _delta_log by name.
type Log interface {
	Commit(name string) (io.ReadCloser, error)
	// Checkpoint reads a Parquet file. For each of the columns it returns the values of every row, with "" for null, or
	// nil if the file lacks the column.
	Checkpoint(name string, columns []Leaf) ([][][]string, error)
}

// Leaf identifies a leaf column by the start of its path and, for maps, by its last element.
type Leaf struct {
	Prefix []string
	Last   string
}

// Matches reports whether path identifies the column.
func (l Leaf) Matches(path []string) bool {
	return len(path) >= len(l.Prefix) && slices.Equal(path[:len(l.Prefix)], l.Prefix) && (l.Last == "" || l.Last == path[len(path)-1])
}

// Snapshot is a version of a table.
type Snapshot struct {
	Columns []Column
	Files   []File // sorted by path
}

// Column is a top-level column of the schema.
type Column struct {
	Name string
	// Type is the name of a primitive type, such as "long" or "decimal(10,2)". It is empty for nested types.
	Type      string
	Partition bool
}

// File is a data file.
type File struct {
	// Path is relative to the table's root, and decoded.
	Path string
	// Partition has the serialized values of the partition columns. Null is empty.
	Partition map[string]string
}

// UnsupportedError names a feature of the table that this package does not implement.
type UnsupportedError struct{ Feature, Fix string }

func (e *UnsupportedError) Error() string {
	return fmt.Sprintf("the Delta Lake table uses %s, which Weir does not support; %s", e.Feature, cmp.Or(e.Fix, "export the table as Parquet"))
}

var (
	commitName     = lazyregexp.New(`^(\d{20})\.json$`)
	checkpointName = lazyregexp.New(`^(\d{20})\.checkpoint(?:\.(\d{10})\.(\d{10}))?\.parquet$`)
	v2Name         = lazyregexp.New(`^\d{20}\.checkpoint\.[0-9a-fA-F-]{36}\.(json|parquet)$`)
)

// Segment returns the log files that define the latest version, in the order of replay: the newest complete checkpoint
// and all later commits. It also includes the checkpoint's own commit, which other readers expect.
func Segment(names []string) ([]string, error) {
	type id struct{ version, parts int64 }
	commits, checkpoints := make(map[int64]string), make(map[id][]string)
	latest, start := int64(-1), id{version: -1}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if m := commitName().FindStringSubmatch(name); m != nil {
			commits[parseNumber(m[1])], latest = name, max(latest, parseNumber(m[1]))
		}
		if m := checkpointName().FindStringSubmatch(name); m != nil {
			c := id{parseNumber(m[1]), parseNumber(m[3])}
			checkpoints[c] = append(checkpoints[c], name)
			if int64(len(checkpoints[c])) == max(c.parts, 1) {
				start = c
			}
		}
	}
	segment := checkpoints[start]
	if startCommit := commits[start.version]; startCommit != "" {
		segment = append([]string{startCommit}, segment...) // Replay lets the checkpoint replace it.
	}
	for version := start.version; version < latest; version++ {
		if commits[version+1] == "" {
			if slices.ContainsFunc(names, v2Name().MatchString) {
				return nil, &UnsupportedError{Feature: featureName("v2Checkpoint")}
			}
			return nil, fmt.Errorf("the Delta Lake log is missing version %d and has no later checkpoint; copy the whole _delta_log directory", version+1)
		}
		segment = append(segment, commits[version+1])
	}
	if len(segment) == 0 {
		return nil, errors.New("the Delta Lake log has no commit; copy the whole _delta_log directory")
	}
	return segment, nil
}

// parseNumber parses a decimal integer. It saturates on overflow, which Segment then reports as a gap in the log.
func parseNumber(digits string) int64 {
	n, _ := strconv.ParseInt(digits, 10, 64)
	return n
}

// action is a line of a commit. Actions that do not affect readers are ignored, as the protocol requires.
type action struct {
	Add, Remove *fileAction
	MetaData    *metadata
	Protocol    *protocol
}

type fileAction struct {
	Path            string
	PartitionValues map[string]string
	DeletionVector  *deletionVector
}

type deletionVector struct {
	StorageType, PathOrInlineDv string
	Offset                      int64
}

type metadata struct {
	Format           struct{ Provider string }
	SchemaString     string
	PartitionColumns []string
	Configuration    map[string]string
}

type protocol struct {
	MinReaderVersion int64
	ReaderFeatures   []string
}

// logicalFile is the key by which add and remove actions are reconciled.
type logicalFile struct {
	path   string
	vector deletionVector
}

type state struct {
	files    map[logicalFile]map[string]string // partition values
	metadata *metadata
	protocol *protocol
}

// Replay returns the latest version of a table, given the names of the files in its log.
func Replay(log Log, names []string) (*Snapshot, error) {
	segment, err := Segment(names)
	if err != nil {
		return nil, err
	}
	if len(segment) > 1 && checkpointName().MatchString(segment[1]) && commitName().MatchString(segment[0]) {
		segment = segment[1:]
	}
	s := state{files: make(map[logicalFile]map[string]string)}
	for _, name := range segment {
		read := s.readCheckpoint
		if commitName().MatchString(name) {
			read = s.readCommit
		}
		if err := read(log, name); err != nil {
			return nil, fmt.Errorf("_delta_log/%s: %w", name, err)
		}
	}
	return s.snapshot()
}

// maxActionBytes bounds a line of a commit. The longest ones hold the schema or the statistics of a wide table.
const maxActionBytes = 64 << 20

func (s *state) readCommit(log Log, name string) error {
	content, err := log.Commit(name)
	if err != nil {
		return err
	}
	defer content.Close() // read only
	lines := bufio.NewScanner(content)
	lines.Buffer(nil, maxActionBytes)
	for line := 1; lines.Scan(); line++ {
		if len(bytes.TrimSpace(lines.Bytes())) == 0 {
			continue
		}
		var a action
		if err := json.Unmarshal(lines.Bytes(), &a); err != nil {
			return fmt.Errorf("line %d is damaged: %w", line, err)
		}
		s.apply(a)
	}
	return lines.Err()
}

func (s *state) apply(a action) {
	if a.Remove != nil {
		delete(s.files, a.Remove.key())
	}
	if a.Add != nil {
		s.files[a.Add.key()] = a.Add.PartitionValues
	}
	s.metadata = cmp.Or(a.MetaData, s.metadata)
	s.protocol = cmp.Or(a.Protocol, s.protocol)
}

// key decodes the path, which is a URI, because writers differ in which characters they escape.
func (f *fileAction) key() logicalFile {
	key := logicalFile{path: f.Path}
	if unescaped, err := url.PathUnescape(f.Path); err == nil {
		key.path = unescaped
	}
	if f.DeletionVector != nil {
		key.vector = *f.DeletionVector
	}
	return key
}

// The columns of a checkpoint that a reader needs. Its remove actions are only tombstones for VACUUM.
const (
	addPath = iota
	partitionKeys
	partitionValues
	vectorType
	vectorPath
	vectorOffset
	schemaString
	provider
	partitionColumns
	configurationKeys
	configurationValues
	readerVersion
	readerFeatures
)

var checkpointLeaves = []Leaf{
	addPath:             {Prefix: []string{"add", "path"}},
	partitionKeys:       {[]string{"add", "partitionValues"}, "key"},
	partitionValues:     {[]string{"add", "partitionValues"}, "value"},
	vectorType:          {Prefix: []string{"add", "deletionVector", "storageType"}},
	vectorPath:          {Prefix: []string{"add", "deletionVector", "pathOrInlineDv"}},
	vectorOffset:        {Prefix: []string{"add", "deletionVector", "offset"}},
	schemaString:        {Prefix: []string{"metaData", "schemaString"}},
	provider:            {Prefix: []string{"metaData", "format", "provider"}},
	partitionColumns:    {Prefix: []string{"metaData", "partitionColumns"}},
	configurationKeys:   {[]string{"metaData", "configuration"}, "key"},
	configurationValues: {[]string{"metaData", "configuration"}, "value"},
	readerVersion:       {Prefix: []string{"protocol", "minReaderVersion"}},
	readerFeatures:      {Prefix: []string{"protocol", "readerFeatures"}},
}

func (s *state) readCheckpoint(log Log, name string) error {
	columns, err := log.Checkpoint(name, checkpointLeaves)
	if err != nil {
		return err
	}
	for i := range max(len(columns[addPath]), len(columns[schemaString]), len(columns[readerVersion])) {
		r := row{columns, i}
		var a action
		if path := r.value(addPath); path != "" {
			a.Add = &fileAction{Path: path, PartitionValues: r.pairs(partitionKeys, partitionValues)}
			if kind := r.value(vectorType); kind != "" {
				a.Add.DeletionVector = &deletionVector{kind, r.value(vectorPath), parseNumber(r.value(vectorOffset))}
			}
		}
		if schema := r.value(schemaString); schema != "" {
			a.MetaData = &metadata{
				SchemaString: schema, PartitionColumns: r.list(partitionColumns), Configuration: r.pairs(configurationKeys, configurationValues),
			}
			a.MetaData.Format.Provider = r.value(provider)
		}
		if version := r.value(readerVersion); version != "" {
			a.Protocol = &protocol{parseNumber(version), r.list(readerFeatures)}
		}
		s.apply(a)
	}
	return nil
}

// row is a row of a checkpoint.
type row struct {
	columns [][][]string
	index   int
}

func (r row) values(column int) []string {
	if r.index < len(r.columns[column]) {
		return r.columns[column][r.index]
	}
	return nil
}

func (r row) value(column int) string { return cmp.Or(r.values(column)...) }

func (r row) list(column int) []string {
	return slices.DeleteFunc(slices.Clone(r.values(column)), func(value string) bool { return value == "" })
}

func (r row) pairs(keys, values int) map[string]string {
	pairs, all := make(map[string]string), r.values(values)
	for i, key := range r.values(keys) {
		if key != "" && i < len(all) {
			pairs[key] = all[i]
		}
	}
	return pairs
}

// supportedFeatures are the reader features that need no handling, provided that no file has a deletion vector and
// column mapping is off. snapshot checks both.
var supportedFeatures = []string{"timestampNtz", "vacuumProtocolCheck", "deletionVectors", "columnMapping", "variantType", "variantType-preview"}

func featureName(feature string) string { return fmt.Sprintf("the reader feature %q", feature) }

func (s *state) check() error {
	switch {
	case s.protocol == nil || s.metadata == nil:
		return errors.New("the Delta Lake log has no protocol or no metadata; copy the whole _delta_log directory")
	case s.protocol.MinReaderVersion > 3:
		return &UnsupportedError{Feature: fmt.Sprintf("reader version %d", s.protocol.MinReaderVersion)}
	case cmp.Or(s.metadata.Format.Provider, "parquet") != "parquet":
		return &UnsupportedError{Feature: fmt.Sprintf("data files in the format %q", s.metadata.Format.Provider)}
	case !strings.EqualFold(cmp.Or(s.metadata.Configuration["delta.columnMapping.mode"], "none"), "none"):
		return &UnsupportedError{Feature: "column mapping"}
	}
	for _, feature := range s.protocol.ReaderFeatures {
		if !slices.Contains(supportedFeatures, feature) {
			return &UnsupportedError{Feature: featureName(feature)}
		}
	}
	return nil
}

var uriScheme = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]*:/`)

func (s *state) snapshot() (*Snapshot, error) {
	if err := s.check(); err != nil {
		return nil, err
	}
	var schema struct {
		Fields []struct {
			Name string
			Type any
		}
	}
	if err := json.Unmarshal([]byte(s.metadata.SchemaString), &schema); err != nil {
		return nil, fmt.Errorf("the schema in the Delta Lake log is damaged: %w", err)
	}
	snapshot := new(Snapshot)
	for _, f := range schema.Fields {
		primitive, _ := f.Type.(string)
		snapshot.Columns = append(snapshot.Columns, Column{f.Name, primitive, slices.Contains(s.metadata.PartitionColumns, f.Name)})
	}
	for _, f := range slices.SortedFunc(maps.Keys(s.files), func(a, b logicalFile) int { return cmp.Compare(a.path, b.path) }) {
		if f.vector != (deletionVector{}) {
			return nil, &UnsupportedError{"deletion vectors", "rewrite the affected files with REORG TABLE … APPLY (PURGE), or export the table as Parquet"}
		}
		if uriScheme.MatchString(f.path) || !filepath.IsLocal(f.path) {
			return nil, &UnsupportedError{Feature: "data files outside its directory, as a shallow clone does"}
		}
		snapshot.Files = append(snapshot.Files, File{f.path, s.files[f]})
	}
	return snapshot, nil
}
