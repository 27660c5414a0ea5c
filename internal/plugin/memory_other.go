//go:build !linux

package plugin

import "os"

// newMemory returns an unlinked temporary file.
func newMemory() (*os.File, error) {
	file, err := os.CreateTemp("", "weir-plugin-*")
	if err != nil {
		return nil, err
	}
	return file, os.Remove(file.Name())
}
