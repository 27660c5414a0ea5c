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
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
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

// Save writes a downloaded file or directory to path, which must not exist. A failed transfer leaves nothing behind.
func Save(file *weirv1.ReadFileResponse, content io.Reader, path string) (err error) {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return exitcode.Usagef("%s already exists; choose another path", path)
	}
	if err := os.MkdirAll(filepath.Dir(filepath.Clean(path)), 0o755); err != nil {
		return err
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

// Merge downloads a directory into path, and returns the number of new files. Existing files are kept, because request
// log files have unique names and never change. A failed transfer adds nothing.
func Merge(dir *weirv1.ReadFileResponse, content io.Reader, path string) (added int, err error) {
	path = filepath.Clean(path)
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		if err := Save(dir, content, path); err != nil {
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

// uploadReportInterval is the delay before the first progress line of an upload, and the interval between lines.
const uploadReportInterval = 2 * time.Second

// UploadProgress returns a callback that periodically prints upload progress to standard error.
func UploadProgress() client.Progress {
	lastReport := time.Now()
	return func(stored, total int64) {
		if time.Since(lastReport) >= uploadReportInterval {
			lastReport = time.Now()
			fmt.Fprintf(os.Stderr, "uploading input files: %s of %s\n", humanize.Bytes(uint64(stored)), humanize.Bytes(uint64(total)))
		}
	}
}

// ReadProgress shows the progress of reading Files input files, if Out is a terminal.
type ReadProgress struct {
	Out       io.Writer
	Source    dataloader.Opener // source.Open if nil
	Files     int
	file      int // the current file, counting from 1
	lastShown time.Time
}

// Open opens a file and reports the progress of reading it.
func (p *ReadProgress) Open(ctx context.Context, path string) (dataloader.Input, error) {
	if p.Source == nil {
		p.Source = source.Open
	}
	in, err := p.Source(ctx, path)
	if err != nil || !output.IsTerminal(p.Out) {
		return in, err
	}
	p.file++
	if p.lastShown.IsZero() {
		p.lastShown = time.Now() // Show nothing for reads that finish quickly.
	}
	return &countingInput{Input: in, progress: p}, nil
}

func (p *ReadProgress) show(fraction float64) {
	if now := time.Now(); now.Sub(p.lastShown) > 200*time.Millisecond {
		p.lastShown = now
		fmt.Fprintf(p.Out, "\r\x1b[Kreading file %d of %d: %.0f%%", p.file, p.Files, 100*min(fraction, 1))
	}
}

// Clear erases the progress line.
func (p *ReadProgress) Clear() {
	if p.file > 0 {
		fmt.Fprint(p.Out, "\r\x1b[K")
	}
}

// countingInput counts the bytes that are read from a file and updates the progress line.
type countingInput struct {
	dataloader.Input
	progress *ReadProgress
	read     int64
}

func (i *countingInput) count(n int) {
	i.read += int64(n)
	i.progress.show(float64(i.read) / float64(max(i.Size(), 1)))
}

// Read implements io.Reader.
func (i *countingInput) Read(p []byte) (int, error) {
	n, err := i.Input.Read(p)
	i.count(n)
	return n, err
}

// ReadAt implements io.ReaderAt.
func (i *countingInput) ReadAt(p []byte, offset int64) (int, error) {
	n, err := i.Input.ReadAt(p, offset)
	i.count(n)
	return n, err
}
