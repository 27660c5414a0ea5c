package rowfile

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"path"
	"regexp"
	"slices"
)

// Difference describes how the files of a table are stored as changes from a base.
type Difference struct {
	// Base names the directory of the base, which is a sibling of the bundle's directory. BaseFiles lists its files, which are
	// stored whole, and may divide the keys differently.
	Base      string  `json:"base"`
	BaseFiles []Entry `json:"base_files"`
	// Layers are the changes of earlier versions that apply to the base before Changes, oldest first.
	Layers []Layer `json:"layers,omitempty"`
	// Changes is the version's own layer. It is parallel to Table.Files.
	Changes []Stored `json:"changes"`
}

// Layer lists the changes that an earlier version has stored. They divide the keys as the files of that version do.
type Layer struct {
	// Dir names the directory of that version, which is a sibling of the bundle's directory.
	Dir     string   `json:"dir"`
	Changes []Stored `json:"changes"`
}

// Stored describes the content of a stored file.
type Stored struct {
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
}

// StoredOf returns the description of a file of changes.
func StoredOf(content []byte) Stored {
	sum := sha256.Sum256(content)
	return Stored{int64(len(content)), hex.EncodeToString(sum[:])}
}

// Name returns the name of a file of changes in the directory of its bundle. It follows from the content, because two exports of one
// model may choose different bases.
func (s Stored) Name() string { return "changes-" + s.SHA256 }

var (
	baseName = regexp.MustCompile(`^[0-9a-z][0-9a-z-]*$`)
	hexHash  = regexp.MustCompile(`^[0-9a-f]{64}$`)
)

func (t *Table) checkDifference() error {
	d := t.Difference
	if d == nil {
		return nil
	}
	isInvalid := func(s Stored) bool { return s.Bytes > MaxFileBytes || !hexHash.MatchString(s.SHA256) }
	isInvalidLayer := func(l Layer) bool {
		return !baseName.MatchString(l.Dir) || len(l.Changes) == 0 || slices.ContainsFunc(l.Changes, isInvalid)
	}
	if !baseName.MatchString(d.Base) || len(d.Changes) != len(t.Files) || slices.ContainsFunc(d.Changes, isInvalid) ||
		len(d.Layers) >= MaxLayers || slices.ContainsFunc(d.Layers, isInvalidLayer) {
		return errors.New("the difference of the row files has an invalid base, size or digest")
	}
	_, err := t.Stack("")[0].whole.Digest()
	return err
}

// Keys returns the blob keys of everything that a table of the bundle in dir is stored as.
func (t *Table) Keys(dir string) (keys []string) {
	for _, piece := range t.Stack(dir).Pieces(Part{Count: 1}) {
		keys = append(keys, piece.Key)
	}
	return keys
}

// BaseDirs returns the directories of the bases and layers that the description of the bundle in dir names. It ignores invalid ones.
func BaseDirs(dir string, description []byte) (dirs []string) {
	var b struct {
		First   Table   `json:"row_files"`
		Further []Table `json:"further_row_files"`
	}
	_ = json.Unmarshal(description, &b) // Other content names no base.
	for _, t := range append(b.Further, b.First) {
		if t.Difference == nil {
			continue
		}
		for _, l := range append([]Layer{{Dir: t.Difference.Base}}, t.Difference.Layers...) {
			if baseName.MatchString(l.Dir) {
				dirs = append(dirs, path.Join(path.Dir(dir), l.Dir))
			}
		}
	}
	return dirs
}

// Getter returns a stored file, given its blob key and its size.
type Getter func(key string, bytes int64) ([]byte, error)

// Read returns the content of file i of the bundle in dir, which it verifies. It rebuilds a file from its layers.
func (t *Table) Read(get Getter, dir string, i int) ([]byte, error) {
	var files []*Changes
	for _, piece := range t.Stack(dir).Pieces(Part{i, len(t.Files)}) {
		content, err := get(piece.Key, piece.Bytes)
		if err != nil {
			return nil, err
		}
		c, err := piece.Open(content)
		if err != nil {
			return nil, err
		}
		if t.Difference == nil {
			return content, nil
		}
		files = append(files, c)
	}
	content, err := Merge(files, Part{i, len(t.Files)})
	if err == nil {
		_, err = t.Open(i, content)
	}
	return content, err
}

// Rebuild returns file i, given the opened pieces of its keys. It verifies the result.
func (t *Table) Rebuild(i int, files []*Changes) (*File, error) {
	if t.Difference == nil {
		return files[0].rows, nil
	}
	content, err := Merge(files, Part{i, len(t.Files)})
	if err != nil {
		return nil, err
	}
	return t.Open(i, content)
}
