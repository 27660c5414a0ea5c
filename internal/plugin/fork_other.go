//go:build !linux

package plugin

import (
	"errors"
	"io"
	"os"
)

// fork returns an error, because the fork server is available only on Linux.
func fork(Config, io.Writer, []*os.File) (osProcess, error) { return nil, errors.ErrUnsupported }
