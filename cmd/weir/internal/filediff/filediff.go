// Package filediff compares two versions of an output file or directory: tensors by value, and other files by their bytes.
//
// Each version is read once, as a stream, into a Summary. Start with Summarize and Compare.
package filediff

import (
	"cmp"
	"maps"
	"path"
	"regexp"
	"slices"
)

// Kind is the way in which a file differs.
type Kind int

// The kinds of differences.
const (
	// Bytes: the file has no tensors.
	Bytes Kind = iota
	// Metadata: its tensors are equal, but other bytes are not.
	Metadata
	// Tensors: a tensor differs, or only one version has it.
	Tensors
	// Unreadable: it has the format of a tensor file, but cannot be read.
	Unreadable
)

// Difference is a file whose bytes differ.
type Difference struct {
	// Path is relative to the directory, and empty for an output that is a file.
	Path string
	Kind Kind
	// Digests are those of the two versions. A missing file has none.
	Digests [2]string
	// Tensors has the sorted names of those that differ.
	Tensors []string
	// Err is set if the file is Unreadable.
	Err error
}

// Compare returns the files that differ, sorted by path, and the number of the others.
func Compare(first, second Summary) (differences []Difference, same int) {
	second = renamedLike(first, second)
	for _, path := range keysOfBoth(first, second) {
		a, b := first[path], second[path]
		if a.digest == b.digest {
			same++
			continue
		}
		d := Difference{Path: path, Digests: [2]string{a.digest, b.digest}, Err: cmp.Or(a.err, b.err)}
		d.Tensors = slices.DeleteFunc(keysOfBoth(a.tensors, b.tensors), func(name string) bool { return a.tensors[name] == b.tensors[name] })
		switch {
		case len(d.Tensors) > 0:
			d.Kind = Tensors
		case d.Err != nil:
			d.Kind = Unreadable
		case len(a.tensors) > 0:
			d.Kind = Metadata
		}
		differences = append(differences, d)
	}
	return differences, same
}

func keysOfBoth[V any](a, b map[string]V) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}

var numbers = regexp.MustCompile(`\d+`)

// renamedLike returns second with the paths that its files have in first. Scripts put the time or an id into names, so the
// files that only one version has are paired in order, by their base name without numbers.
func renamedLike(first, second Summary) Summary {
	stem := func(name string) string { return numbers.ReplaceAllString(path.Base(name), "") }
	unpaired := make(map[string][]string) // by stem
	for _, name := range slices.Sorted(maps.Keys(first)) {
		if _, exists := second[name]; !exists {
			unpaired[stem(name)] = append(unpaired[stem(name)], name)
		}
	}
	renamed := make(Summary)
	for _, name := range slices.Sorted(maps.Keys(second)) {
		target, candidates := name, unpaired[stem(name)]
		if _, exists := first[name]; !exists && len(candidates) > 0 {
			target, unpaired[stem(name)] = candidates[0], candidates[1:]
		}
		renamed[target] = second[name]
	}
	return renamed
}
