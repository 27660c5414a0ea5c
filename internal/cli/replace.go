package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/weir-ml/weir/internal/host/atomicfile"
)

// replaceFile writes a file as a whole or not at all: it gets its name when it is complete. Whatever had the name before stays if write
// fails or ctx ends.
func replaceFile(ctx context.Context, path string, write func(io.Writer) error) error {
	mode := os.FileMode(0o666) // less what the user's mask takes
	if info, err := os.Stat(path); err == nil {
		if !info.Mode().IsRegular() {
			return usageError("%s: not a regular file", path)
		}
		mode = info.Mode().Perm()
		if path, err = filepath.EvalSymlinks(path); err != nil {
			return err
		}
	}
	created := false
	err := atomicfile.Write(path, mode, func(w io.Writer) error {
		created = true
		return write(interruptible{ctx, w})
	})
	switch {
	case !created:
		return wrapExit(exitUsage, err)
	case err != nil && ctx.Err() != nil:
		return wrapExit(exitCancelled, fmt.Errorf("interrupted: %s was not written", path))
	}
	return err
}

// interruptible is a writer that ends with its context.
type interruptible struct {
	ctx context.Context
	io.Writer
}

func (w interruptible) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.Writer.Write(p)
}
