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

// PutFile stores a file or folder of this machine. While the store is full or away it waits.
func (s Store) PutFile(ctx context.Context, path string) (File, error) {
	var info os.FileInfo
	err := s.reading(func() (err error) {
		info, err = os.Stat(path)
		return err
	})
	if err != nil {
		return File{}, err
	}
	f := File{Name: filepath.Base(filepath.Clean(path)), Folder: info.IsDir(), Executable: !info.IsDir() && info.Mode()&0o111 != 0}
	var unreadable *fs.PathError
	err = insist(ctx, func() error {
		w := s.Writer(ctx)
		err := s.copyFile(w, path, f.Folder)
		if errors.As(err, &unreadable) && strings.HasPrefix(filepath.Clean(unreadable.Path), filepath.Clean(path)) {
			return nil // No store can mend that.
		}
		unreadable = nil
		if err != nil {
			return err
		}
		ref, err := w.Close()
		f.Digest, f.Bytes = ref.Digest, ref.Bytes
		return err
	})
	if unreadable != nil {
		err = unreadable
	}
	return f, err
}

// reading looks at files of this machine with the rights for that.
func (s Store) reading(look func() error) error {
	if s.as == nil {
		return look()
	}
	return s.as(look)
}

// copyFile reads with one kind of rights, and writes to the store with the other.
func (s Store) copyFile(w io.Writer, path string, isFolder bool) error {
	if s.as == nil {
		return s.readFile(w, path, isFolder)
	}
	reader, writer := io.Pipe()
	read := make(chan error, 1)
	go func() { // ends when all was read, or the reader is closed
		err := s.as(func() error { return s.readFile(writer, path, isFolder) })
		_ = writer.CloseWithError(err) // never fails
		read <- err
	}()
	_, err := io.Copy(w, reader)
	_ = reader.CloseWithError(err) // never fails
	return cmp.Or(<-read, err)
}

func (s Store) readFile(w io.Writer, path string, isFolder bool) error {
	if isFolder && s.follows {
		return archiveFollowing(w, path)
	}
	if isFolder {
		return Archive(w, path, nil)
	}
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close() // was only read
	_, err = io.Copy(w, file)
	return err
}

// Fetch makes a copy of a file or folder at a path where nothing is. What was fetched is verified; after an error some of it may be there.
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
		_ = file.Close() // there is an earlier error
		return err
	}
	if err := file.Close(); err != nil {
		return err
	}
	return os.Chtimes(path, ArchiveTime, ArchiveTime)
}
