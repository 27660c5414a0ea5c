package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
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
	temporary := path + "." + rand.Text()[:8] + ".new"
	file, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return exitError{exitUsage, err}
	}
	err = write(interruptible{ctx, file})
	if err == nil {
		err = file.Sync()
	}
	err = errors.Join(err, file.Close())
	if err == nil {
		err = os.Rename(temporary, path)
	}
	if err == nil {
		return nil
	}
	_ = os.Remove(temporary) // The first error says more.
	if ctx.Err() != nil {
		return exitError{exitCancelled, fmt.Errorf("interrupted: %s was not written", path)}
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
