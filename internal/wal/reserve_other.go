//go:build !linux

package wal

import "os"

type osFile struct{ *os.File }

// Reserve does nothing: the file grows with each write.
func (osFile) Reserve(int64) {}
