// Package ownfiles marks the directories of Weir's processes that have no other fixed file, so that clients never upload them.
package ownfiles

import (
	"os"
	"path/filepath"
)

// Marker is the name of the empty file that marks a directory.
const Marker = ".weir-private"

// Mark marks a directory.
func Mark(dir string) error {
	return os.WriteFile(filepath.Join(dir, Marker), nil, 0o600)
}
