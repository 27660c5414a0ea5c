package cachekey

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// A command can open any file of an input directory by name, even if its settings name only one of them. So the names
// and contents of all those files identify the input.

// Directories returns the digests of the directories and globs among inputs that a command's settings mention. The
// settings and the inputs are JSON.
func Directories(settings string, inputs map[string]string, files map[string]*weirv1.InputFile) (digests []any) {
	for _, input := range slices.Sorted(maps.Keys(inputs)) {
		if !Mentions(settings, inputs[input]) {
			continue
		}
		if digest := DirectoryDigest(inputs[input], files); digest != "" {
			digests = append(digests, digest)
		}
	}
	return digests
}

// DirectoryDigest returns the digest of the files of an input, or "" if its JSON value is not a directory or glob.
func DirectoryDigest(value string, files map[string]*weirv1.InputFile) string {
	digest, _ := digestBelow(pathOf(value), files)
	return digest
}

// Mentions reports whether a string in the settings contains the value of an input. Both are JSON.
func Mentions(settings, value string) (found bool) {
	path := pathOf(value)
	decoded, err := syntax.DecodeJSON(settings)
	if path == "" || err != nil {
		return false
	}
	syntax.MapStrings(decoded, func(text string) any {
		found = found || strings.Contains(text, path)
		return text
	})
	return found
}

func pathOf(value string) (path string) {
	_ = json.Unmarshal([]byte(value), &path) // A value of another type has no path.
	return path
}
