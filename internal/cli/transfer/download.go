// Package transfer downloads files for commands and reports the progress of uploads and reads.
//
// OpenDownload streams a file or directory from the coordinators, and Save writes it to disk without leaving partial
// results. Uploading itself is in package client.
package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/exitcode"
)

// OpenDownload starts a download and returns the file's description and content.
func OpenDownload(ctx context.Context, client weirv1.ControlClient, request *weirv1.ReadFileRequest) (*weirv1.ReadFileResponse, io.Reader, error) {
	stream, err := client.ReadFile(ctx, request)
	if err != nil {
		return nil, nil, err
	}
	file, err := stream.Recv()
	return file, NewStreamReader(stream.Recv, (*weirv1.ReadFileResponse).GetContent), err
}

// Save writes a file or folder where nothing is. After a break nothing is left of it.
func Save(file *weirv1.ReadFileResponse, content io.Reader, path string) (err error) {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return exitcode.Usagef("%s already exists; choose another path", path)
	}
	part := path + ".part"
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(part))
		}
	}()
	if file.GetFolder() {
		if err := os.Mkdir(part, 0o755); err != nil {
			return err
		}
		if err := cas.Unpack(content, part); err != nil {
			return err
		}
		return os.Rename(part, path)
	}
	mode := os.FileMode(0o644)
	if file.GetExecutable() {
		mode = 0o755
	}
	out, err := os.OpenFile(part, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, mode)
	if err != nil {
		return err
	}
	n, err := io.Copy(out, content)
	if err := errors.Join(err, out.Close()); err != nil {
		return err
	}
	if n != int64(file.GetBytes()) {
		return fmt.Errorf("incomplete download: received %d of %d bytes of %s", n, file.GetBytes(), file.GetName())
	}
	return os.Rename(part, path)
}

// Merge receives a folder and returns how many of its files were new at path. Files of the request log have unique
// names and never change, so an existing file is left as it is. A failed transfer adds nothing.
func Merge(folder *weirv1.ReadFileResponse, content io.Reader, path string) (added int, err error) {
	path = filepath.Clean(path)
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		if err := Save(folder, content, path); err != nil {
			return 0, err
		}
		files, err := os.ReadDir(path)
		return len(files), err
	}
	staging, err := os.MkdirTemp(path, ".part") // Inside path, so that renaming stays within one file system.
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(staging)) }()
	if err := cas.Unpack(content, staging); err != nil {
		return 0, err
	}
	files, err := os.ReadDir(staging)
	if err != nil {
		return 0, err
	}
	for _, file := range files {
		target := filepath.Join(path, file.Name())
		if _, err = os.Lstat(target); errors.Is(err, fs.ErrNotExist) {
			err = os.Rename(filepath.Join(staging, file.Name()), target)
			added++
		}
		if err != nil {
			return 0, err
		}
	}
	return added, nil
}

// NewStreamReader returns a reader of the concatenated payloads of a gRPC stream's messages.
func NewStreamReader[M any](recv func() (M, error), payload func(M) []byte) io.Reader {
	return &streamReader[M]{recv: recv, payload: payload}
}

type streamReader[M any] struct {
	recv    func() (M, error)
	payload func(M) []byte
	unread  []byte
}

func (r *streamReader[M]) Read(p []byte) (int, error) {
	for len(r.unread) == 0 {
		message, err := r.recv()
		if err != nil {
			return 0, err // io.EOF at the end
		}
		r.unread = r.payload(message)
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}
