package rowfile

import (
	"fmt"
	"path"
)

const (
	// MaxLayers bounds the layers above a base, and thus the files that a reader merges.
	MaxLayers = 16
	// maxLayerFiles bounds the files in all layers, so that the description of a table of any size stays readable.
	maxLayerFiles = 100_000
)

// Stack is how a table is stored: the whole files of its base, followed by its layers, oldest first. Every prefix of a
// stack is the table of some version.
type Stack []Level

// Level is the files that one version has stored.
type Level struct {
	Dir   string
	files []Stored
	whole *Table // the base of the stack
}

// Stack returns the stack of a table of the bundle in dir.
func (t *Table) Stack(dir string) Stack {
	d := t.Difference
	if d == nil {
		files := make([]Stored, len(t.Files))
		for i, e := range t.Files {
			files[i] = Stored{e.Bytes, e.SHA256}
		}
		return Stack{{dir, files, t}}
	}
	base := &Table{Index: t.Index, Dimension: t.Dimension, Files: d.BaseFiles}
	s := base.Stack(path.Join(path.Dir(dir), d.Base))
	for _, l := range d.Layers {
		s = append(s, Level{path.Join(path.Dir(dir), l.Dir), l.Changes, base})
	}
	return append(s, Level{dir, d.Changes, base})
}

// Difference returns the description of a version that adds the given changes to the stack, or nil if the stack is empty.
func (s Stack) Difference(changes []Stored) *Difference {
	if len(s) == 0 {
		return nil
	}
	d := &Difference{Base: path.Base(s[0].Dir), BaseFiles: s[0].whole.Files, Changes: changes}
	for _, l := range s[1:] {
		d.Layers = append(d.Layers, Layer{path.Base(l.Dir), l.files})
	}
	return d
}

// Bytes returns the size of all files.
func (s Stack) Bytes() (bytes int64) {
	for _, l := range s {
		for _, f := range l.files {
			bytes += f.Bytes
		}
	}
	return bytes
}

// Suits reports whether a table of the given shape may be stored on the stack. It may not if it has shrunk so much that one
// of its files would span many of the stack.
func (s Stack) Suits(dimension, numFiles int) bool {
	for _, l := range s {
		if l.whole.Dimension != dimension || len(l.files) > 2*numFiles {
			return false
		}
	}
	return true
}

// LevelsToKeep returns the number of levels on which the next version stores its layer, or 0 if it is stored whole. Its layer
// then includes the changes of the levels above those. The result leaves at most maxLayers layers, and a stack of at most
// 1.5 times wholeBytes, the size of that version's table. layerBytes returns the size of its layer on a number of levels.
//
// Nothing is stored twice while both limits allow it. Otherwise only the levels stay that are larger than all above them
// together, so a row is stored again only when the level that holds it about doubles.
// Source: the merge policy of Bigtable, in Mathieu, Rajaraman, Young and Yousefi 2021, "Competitive Data-Structure Dynamization".
func (s Stack) LevelsToKeep(maxLayers int, wholeBytes int64, layerBytes func(levels int) int64) int {
	maxLayers = max(min(maxLayers, maxLayerFiles/len(s[len(s)-1].files)), 1)
	fits := func(levels int, layer int64) bool { return 2*(s[:levels].Bytes()+layer) <= 3*wholeBytes }
	newest := layerBytes(len(s))
	if len(s) <= maxLayers && fits(len(s), newest) {
		return len(s)
	}
	levels := 0
	for levels < min(len(s)-1, maxLayers) && s[levels:levels+1].Bytes() > s[levels+1:].Bytes()+newest {
		levels++
	}
	if levels > 0 && fits(levels, layerBytes(levels)) {
		return levels
	}
	return 0
}

// Piece is one of the files of a stack.
type Piece struct {
	// Key is its blob key. Files of changes that are equal have the same one.
	Key string
	Stored
	// Level is its position in the stack, and Part the keys that it covers.
	Level int
	Part  Part
	whole *Table
}

// Pieces returns the files that overlap a part, from the lowest level up.
func (s Stack) Pieces(part Part) (pieces []Piece) {
	for level, l := range s {
		for i, end := part.Overlap(len(l.files)); i < end; i++ {
			name := l.files[i].Name()
			if level == 0 {
				name = l.whole.Name(i)
			}
			pieces = append(pieces, Piece{path.Join(l.Dir, name), l.files[i], level, Part{i, len(l.files)}, l.whole})
		}
	}
	return pieces
}

// Open verifies that content is the piece, and returns a view of it.
func (p Piece) Open(content []byte) (*Changes, error) {
	if p.Level == 0 {
		f, err := p.whole.Open(p.Part.Index, content)
		return Overlay(f), err
	}
	if err := checkHash(p.Name(), content, p.SHA256); err != nil {
		return nil, err
	}
	c, err := parseChanges(content)
	if err == nil && c.rows.dimension != p.whole.Dimension {
		err = fmt.Errorf("expected rows of %d values, got %d", p.whole.Dimension, c.rows.dimension)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %w", p.Name(), ErrDamaged, err)
	}
	c.level = p.Level
	return c, nil
}
