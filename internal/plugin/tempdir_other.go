//go:build !unix

package plugin

import "os"

// NewTempDir creates a temporary directory for a program's files.
func NewTempDir(parent, pattern string) (string, *os.File, error) {
	dir, err := os.MkdirTemp(parent, pattern)
	if err != nil {
		return "", nil, err
	}
	file, err := os.Open(dir)
	return dir, file, err
}
