//go:build !unix

package plugin

import "os"

// NewTempDir creates a temporary directory for a program's files.
func NewFolder(parent, pattern string) (string, *os.File, error) {
	folder, err := os.MkdirTemp(parent, pattern)
	if err != nil {
		return "", nil, err
	}
	file, err := os.Open(folder)
	return folder, file, err
}
