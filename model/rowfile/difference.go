package rowfile

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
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
	// Changes is parallel to Table.Files.
	Changes []Stored `json:"changes"`
}

// Stored describes a file of changes.
type Stored struct {
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
}

// StoredOf returns the description of a file of changes.
func StoredOf(content []byte) Stored {
	sum := sha256.Sum256(content)
	return Stored{int64(len(content)), hex.EncodeToString(sum[:])}
}

// Name returns the name of the file in the directory of its bundle. It follows from the content, because two exports of one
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
	if !baseName.MatchString(d.Base) || len(d.Changes) != len(t.Files) || slices.ContainsFunc(d.Changes, isInvalid) {
		return errors.New("the difference of the row files has an invalid base, size or digest")
	}
	base, _ := t.Base("")
	_, err := base.Digest()
	return err
}

// Base returns the whole files on which a table of the bundle in dir is based, and their directory. Without a Difference,
// those are its own.
func (t *Table) Base(dir string) (base *Table, baseDir string) {
	if t.Difference == nil {
		return t, dir
	}
	return &Table{Index: t.Index, Dimension: t.Dimension, Files: t.Difference.BaseFiles}, path.Join(path.Dir(dir), t.Difference.Base)
}

// Keys returns the blob keys of everything that a table of the bundle in dir is stored as.
func (t *Table) Keys(dir string) (keys []string) {
	base, baseDir := t.Base(dir)
	for i := range base.Files {
		keys = append(keys, path.Join(baseDir, base.Name(i)))
	}
	if t.Difference != nil {
		for _, changes := range t.Difference.Changes {
			keys = append(keys, path.Join(dir, changes.Name()))
		}
	}
	return keys
}

// BaseDirs returns the directories of the bases that the description of the bundle in dir names. It ignores invalid ones.
func BaseDirs(dir string, description []byte) (dirs []string) {
	var b struct {
		First   Table   `json:"row_files"`
		Further []Table `json:"further_row_files"`
	}
	_ = json.Unmarshal(description, &b) // Other content names no base.
	for _, t := range append(b.Further, b.First) {
		if t.Difference != nil && baseName.MatchString(t.Difference.Base) {
			_, baseDir := t.Base(dir)
			dirs = append(dirs, baseDir)
		}
	}
	return dirs
}

// Getter returns a stored file, given its blob key and its size.
type Getter func(key string, bytes int64) ([]byte, error)

// Read returns file i of the bundle in dir and its content, which it verifies. It rebuilds a file from its changes.
func (t *Table) Read(get Getter, dir string, i int) (f *File, content []byte, err error) {
	if t.Difference == nil {
		content, err = get(path.Join(dir, t.Name(i)), t.Files[i].Bytes)
	} else {
		content, err = t.rebuild(get, dir, i)
	}
	if err == nil {
		f, err = t.Open(i, content)
	}
	return f, content, err
}

func (t *Table) rebuild(get Getter, dir string, i int) ([]byte, error) {
	stored := t.Difference.Changes[i]
	content, err := get(path.Join(dir, stored.Name()), stored.Bytes)
	if err != nil {
		return nil, err
	}
	changes, err := t.OpenChanges(i, content)
	if err != nil {
		return nil, err
	}
	base, baseDir := t.Base(dir)
	return changes.apply(base.Range(get, baseDir, i, len(t.Files)))
}

// OpenChanges verifies that content is the changes of file i, and returns them. They refer to content.
func (t *Table) OpenChanges(i int, content []byte) (*Changes, error) {
	stored := t.Difference.Changes[i]
	if err := checkHash(stored.Name(), content, stored.SHA256); err != nil {
		return nil, err
	}
	c, err := parseChanges(content)
	if err == nil && c.rows.dimension != t.Dimension {
		err = fmt.Errorf("expected rows of %d values, got %d", t.Dimension, c.rows.dimension)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %w", stored.Name(), ErrDamaged, err)
	}
	return c, nil
}
