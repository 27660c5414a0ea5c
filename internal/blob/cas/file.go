package cas

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// PutFile stores a local file or directory. It retries while the store is full or unreachable.
func (s Store) PutFile(ctx context.Context, path string) (File, error) {
	return s.putLocal(ctx, path, nil)
}

// putLocal implements PutFile. names selects entries of a directory, as for Archive.
func (s Store) putLocal(ctx context.Context, path string, names []string) (File, error) {
	var info os.FileInfo
	err := s.runAsReader(func() (err error) {
		info, err = os.Stat(path)
		return err
	})
	if err != nil {
		return File{}, err
	}
	f := File{Name: filepath.Base(filepath.Clean(path)), Folder: info.IsDir(), Executable: !info.IsDir() && info.Mode()&0o111 != 0}
	var pathErr *fs.PathError
	err = retry(ctx, func() error {
		w := s.Writer(ctx)
		err := s.copyFile(w, path, f.Folder, names)
		if errors.As(err, &pathErr) && strings.HasPrefix(filepath.Clean(pathErr.Path), filepath.Clean(path)) {
			return nil // A local read error is not retried.
		}
		pathErr = nil
		if err != nil {
			return err
		}
		ref, err := w.Close()
		f.Digest, f.Bytes = ref.Digest, ref.Bytes
		return err
	})
	if pathErr != nil {
		err = pathErr
	}
	return f, err
}

// runAsReader calls fn with the privileges set by ReadingAs, if any.
func (s Store) runAsReader(fn func() error) error {
	if s.runAs == nil {
		return fn()
	}
	return s.runAs(fn)
}

// copyFile copies a file or directory archive to w. With ReadingAs, it reads in a separate goroutine, so that reads and
// store writes each run with their own privileges.
func (s Store) copyFile(w io.Writer, path string, isDir bool, names []string) error {
	if s.runAs == nil {
		return s.readFile(w, path, isDir, names)
	}
	reader, writer := io.Pipe()
	read := make(chan error, 1)
	go func() { // exits at EOF, or when the reader is closed
		err := s.runAs(func() error { return s.readFile(writer, path, isDir, names) })
		_ = writer.CloseWithError(err) // never fails
		read <- err
	}()
	_, err := io.Copy(w, reader)
	_ = reader.CloseWithError(err) // never fails
	return cmp.Or(<-read, err)
}

func (s Store) readFile(w io.Writer, path string, isDir bool, names []string) error {
	if isDir && s.followLinks && names == nil {
		return archiveFollowing(w, path)
	}
	if isDir {
		return Archive(w, path, names)
	}
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close() // read-only
	_, err = io.Copy(w, file)
	return err
}

// Fetch downloads a file or directory to path, which must not exist. The content is verified against its digest. An
// error may leave a partial copy behind.
func (s Store) Fetch(ctx context.Context, f File, path string) error {
	r, err := s.Open(ctx, f.Digest)
	if err != nil {
		return err
	}
	if f.Folder {
		if err := os.Mkdir(path, 0o755); err != nil {
			return err
		}
		return Unpack(r, path)
	}
	mode := os.FileMode(0o644)
	if f.Executable {
		mode = 0o755
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
	if err != nil {
		return err
	}
	if _, err := r.WriteTo(file); err != nil {
		_ = file.Close() // The write error takes precedence.
		return err
	}
	if err := file.Close(); err != nil {
		return err
	}
	return os.Chtimes(path, ArchiveTime, ArchiveTime)
}
