// Package cachekey replaces the file paths in a step's settings by the digests of their content, so that the step cache
// recognizes the same data at another path. workflow.ResultKey builds the key from the result.
//
// Start with ContentOf and WithTrees. Their output is hashed, so any change invalidates existing cache entries.
package cachekey

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"path"
	"path/filepath"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/glob"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// ContentOf replaces the paths in a JSON value by the digests of their files. It returns false if a digest is unknown.
func ContentOf(value any, files map[string]*weirv1.InputFile) (any, bool) {
	switch value := value.(type) {
	case string:
		return contentOfPath(value, files)
	case []any:
		changed := make([]any, len(value))
		for i, item := range value {
			var ok bool
			if changed[i], ok = ContentOf(item, files); !ok {
				return nil, false
			}
		}
		return changed, true
	case map[string]any:
		changed := make(map[string]any, len(value))
		_, isFile := value["sha256"].(string)
		_, isModel := value["digest"].(string)
		for name, member := range value {
			if text, isText := member.(string); isText && isFile && name == "path" {
				changed[name] = extensionOf(text)
				continue
			}
			if isModel && name == "checkpoint" { // The checkpoint is only the location of the parameters; the digest identifies them.
				continue
			}
			var ok bool
			if changed[name], ok = ContentOf(member, files); !ok {
				return nil, false
			}
		}
		return changed, true
	}
	return value, true
}

// contentOfPath returns the extensions and digests of the files that a string refers to, or the string itself if it
// contains no path of the run.
func contentOfPath(text string, files map[string]*weirv1.InputFile) (any, bool) {
	matched, isEmbedded := FilesNamed(text, files), false
	if len(matched) == 0 {
		matched, isEmbedded = filesWithin(text, files), true
	}
	if len(matched) == 0 {
		return text, true
	}
	if slices.ContainsFunc(matched, func(f *weirv1.InputFile) bool { return f.GetSha256() == "" }) {
		return nil, false
	}
	content := FilesOf(matched, func(f *weirv1.InputFile) string { return extensionOf(f.GetPath()) })
	if isEmbedded {
		return []any{text, content}, true
	}
	return content, true
}

// filesWithin returns the files whose path or directory occurs in a longer string, such as a shell command.
func filesWithin(text string, files map[string]*weirv1.InputFile) (matched []*weirv1.InputFile) {
	for _, f := range files {
		dir := filepath.Dir(f.GetPath())
		if strings.Contains(text, f.GetPath()) || (len(dir) > 1 && strings.Contains(text, dir)) {
			matched = append(matched, f)
		}
	}
	return matched
}

// ByPath indexes the input files of a run by path.
func ByPath(files []*weirv1.InputFile) map[string]*weirv1.InputFile {
	known := make(map[string]*weirv1.InputFile, len(files))
	for _, f := range files {
		known[f.GetPath()] = f
	}
	return known
}

// FilesChanged reports whether the files that a JSON value names differ between two runs.
func FilesChanged(encoded string, before, after map[string]*weirv1.InputFile) bool {
	value, err := syntax.DecodeJSON(encoded)
	if err != nil {
		return false
	}
	old, _ := ContentOf(value, before)
	current, known := ContentOf(value, after)
	return known && syntax.EncodeJSON(old) != syntax.EncodeJSON(current)
}

// FilesNamed returns the files of a run that a path, directory or glob matches.
func FilesNamed(text string, files map[string]*weirv1.InputFile) (matched []*weirv1.InputFile) {
	if f := files[text]; f != nil {
		return []*weirv1.InputFile{f}
	}
	if !strings.ContainsAny(text, "/\\") {
		return nil
	}
	for _, f := range files {
		if glob.Match(text, f.GetPath()) || filepath.Dir(f.GetPath()) == filepath.Clean(text) {
			matched = append(matched, f)
		}
	}
	return matched
}

// FilesOf returns the names and digests of files, ordered by path.
func FilesOf(files []*weirv1.InputFile, name func(*weirv1.InputFile) string) []any {
	files = slices.Clone(files)
	slices.SortFunc(files, func(a, b *weirv1.InputFile) int { return cmp.Compare(a.GetPath(), b.GetPath()) })
	content := make([]any, 0, 2*len(files))
	for _, f := range files {
		content = append(content, name(f), f.GetSha256())
	}
	return content
}

// extensionOf returns all extensions of a file name, such as .csv.gz, which determine its format.
func extensionOf(file string) string {
	name := path.Base(filepath.ToSlash(file))
	if i := strings.IndexByte(name, '.'); i >= 0 {
		return name[i:]
	}
	return ""
}

// Digest returns the SHA-256 of text in hexadecimal.
func Digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}
