package model

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// RawColumn is a column whose values reach a program unparsed.
type RawColumn struct {
	Name string `json:"name"`
	// Kind is KindRawText, KindJSON or KindFile.
	Kind Kind `json:"kind"`
}

// RawNames returns the names of the raw columns.
func (s Schema) RawNames() (names []string) {
	for _, c := range s.Raw {
		names = append(names, c.Name)
	}
	return names
}

// JSONNames returns the names of the raw columns of KindJSON.
func (s Schema) JSONNames() (names []string) {
	for _, c := range s.Raw {
		if c.Kind == KindJSON {
			names = append(names, c.Name)
		}
	}
	return names
}

// isReadableAs reports whether data with the column c can also be read as other. Whether a column of a table is text or
// JSON depends on the values that a split has found.
func (c RawColumn) isReadableAs(other RawColumn) bool {
	return c.Name == other.Name && (c.Kind == KindFile) == (other.Kind == KindFile)
}

// checkRaw returns an error if the schema has raw columns that the model cannot read.
func (s Schema) checkRaw(p *Program) error {
	if len(s.Raw) == 0 || (p != nil && p.Class != "") {
		return nil
	}
	const module = "set model.class to a PyTorch module with a 'prepare' method (see docs/guides/text-and-images.md)"
	c := s.Raw[0]
	if c.Kind == KindFile {
		return fmt.Errorf("model: the records are files, which only a PyTorch module can decode; %s", module)
	}
	if c.Kind == KindJSON {
		return fmt.Errorf("model: column %q is under 'text' and has lists or objects, which only a PyTorch module can read; %s", c.Name, module)
	}
	return fmt.Errorf("model: column %q is raw text, which only a PyTorch module can read; "+
		"%s, or replace 'text' by 'categories: [words(%s)]' in the split step",
		c.Name, module, c.Name)
}

// Processing describes the methods prepare and finish of a PyTorch module. They affect predictions as much as the
// parameters do, so the model digest covers them.
type Processing struct {
	// Prepares is set if the module has a prepare method. Such a model has no ONNX graph.
	Prepares bool `json:"prepares,omitempty"`
	// Files holds the SHA-256 of each pretrained file other than weights that the module loads, such as a tokenizer.
	Files map[string]string `json:"files,omitempty"`
	// Digest covers Files and the program's class, arguments and code; see Seal.
	Digest string `json:"digest,omitempty"`
}

// Seal sets Digest, given the program and the digest of its code. It does nothing if p is nil.
func (p *Processing) Seal(program Program, code string) error {
	if p == nil {
		return nil
	}
	content, err := json.Marshal([]any{program.Class, program.Arguments, code, p.Files})
	p.Digest = hexDigest(content)
	return err
}

// Difference names the first file in which two instances of a module differ, or returns "".
func (p *Processing) Difference(other *Processing) string {
	if p == nil || other == nil {
		if p != other {
			return "only one has the method prepare or finish"
		}
		return ""
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(p.Files)), maps.Keys(other.Files))
	slices.Sort(names)
	for _, name := range names {
		if p.Files[name] != other.Files[name] {
			return name + " has changed"
		}
	}
	return ""
}

// PreparedRows is the number of records that a module with a prepare method receives at once during inference. Its
// records and activations are far larger than those of a table.
const PreparedRows = 32

// Prepares reports whether the model is a module with a prepare method.
func (m *Model) Prepares() bool { return m.processing != nil && m.processing.Prepares }

// Prepares is like Model.Prepares.
func (l *Layout) Prepares() bool { return l.Processing != nil && l.Processing.Prepares }
