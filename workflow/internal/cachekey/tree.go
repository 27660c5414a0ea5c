package cachekey

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/glob"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// A directory tree is not identified by the content of its files alone: their relative paths hold partition values, and a
// Delta Lake log decides which files count. Cache keys therefore cover all paths and digests of a tree.

// WithTrees replaces each string that names a tree by the tree's digest. A longer string, such as a shell command, gets
// the digests of the inputs that it contains. inputs has the run's inputs as JSON.
func WithTrees(value any, inputs map[string]string, files map[string]*weirv1.InputFile) any {
	var roots [][2]string // name and digest
	for _, input := range slices.Sorted(maps.Keys(inputs)) {
		var name string
		if json.Unmarshal([]byte(inputs[input]), &name) == nil {
			if tree := treeDigest(name, files); tree != "" {
				roots = append(roots, [2]string{name, tree})
			}
		}
	}
	return syntax.MapStrings(value, func(text string) any {
		if tree := treeDigest(text, files); tree != "" {
			return map[string]any{"$tree": tree}
		}
		for _, root := range roots {
			if files[text] == nil && strings.Contains(text, root[0]) {
				text += " " + root[1]
			}
		}
		return text
	})
}

// treeDigest returns the digest of the files that a directory or glob refers to. It is empty unless some of them are in
// subdirectories, and all have digests.
func treeDigest(name string, files map[string]*weirv1.InputFile) string {
	if digest, isNested := digestBelow(name, files); isNested {
		return digest
	}
	return ""
}

// digestBelow is treeDigest for any directory or glob. isNested reports whether some files are in subdirectories.
func digestBelow(name string, files map[string]*weirv1.InputFile) (digest string, isNested bool) {
	isURL := strings.Contains(name, "://")
	if files[name] != nil || (!isURL && !strings.HasPrefix(name, "/")) {
		return "", false
	}
	split := func(path string) []string {
		if isURL {
			path, _, _ = strings.Cut(path, "?")
		}
		return strings.Split(strings.TrimSuffix(path, "/"), "/")
	}
	parts := split(name)
	var entries []string
	for path, f := range files {
		all := split(path)
		if len(all) < len(parts) || !glob.Match(strings.Join(parts, "/"), strings.Join(all[:len(parts)], "/")) {
			continue
		}
		if f.GetSha256() == "" {
			return "", false
		}
		literal := 0
		for literal < len(parts) && parts[literal] == all[literal] {
			literal++
		}
		isNested = isNested || len(all) > literal+1
		entries = append(entries, syntax.EncodeJSON([]any{strings.Join(all[literal:], "/"), f.GetSha256()}))
	}
	if len(entries) == 0 {
		return "", false
	}
	slices.Sort(entries)
	return Digest(strings.Join(entries, "\n")), isNested
}

// TreeChanged is like FilesChanged, for directory trees.
func TreeChanged(encoded string, inputs map[string]string, before, after map[string]*weirv1.InputFile) bool {
	value, err := syntax.DecodeJSON(encoded)
	return err == nil && syntax.EncodeJSON(WithTrees(value, inputs, before)) != syntax.EncodeJSON(WithTrees(value, inputs, after))
}
