package transfer

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/humanize"
)

// uploadReportInterval is how long nothing is said of an upload, and the time between two lines about it.
const uploadReportInterval = 2 * time.Second

// UploadProgress tells those who wait how far the upload of their files is.
func UploadProgress() client.Progress {
	told := time.Now()
	return func(stored, total int64) {
		if time.Since(told) >= uploadReportInterval {
			told = time.Now()
			fmt.Fprintf(os.Stderr, "uploading input files: %s of %s\n", humanize.Bytes(uint64(stored)), humanize.Bytes(uint64(total)))
		}
	}
}

// ReadProgress says on a terminal how far the reading is.
type ReadProgress struct {
	Out       io.Writer
	Files     int
	file      int // the one that is read, from 1
	lastShown time.Time
}

// Open opens a file whose reading is shown.
func (p *ReadProgress) Open(ctx context.Context, path string) (dataloader.Input, error) {
	in, err := source.Open(ctx, path)
	if err != nil || !output.IsTerminal(p.Out) {
		return in, err
	}
	p.file++
	if p.lastShown.IsZero() {
		p.lastShown = time.Now() // What takes no time needs no words.
	}
	return &countingInput{Input: in, progress: p}, nil
}

func (p *ReadProgress) show(share float64) {
	if now := time.Now(); now.Sub(p.lastShown) > 200*time.Millisecond {
		p.lastShown = now
		fmt.Fprintf(p.Out, "\r\x1b[Kreading file %d of %d: %.0f%%", p.file, p.Files, 100*min(share, 1))
	}
}

// Clear removes the line.
func (p *ReadProgress) Clear() {
	if p.file > 0 {
		fmt.Fprint(p.Out, "\r\x1b[K")
	}
}

// countingInput shows how much of a file was read.
type countingInput struct {
	dataloader.Input
	progress *ReadProgress
	read     int64
}

func (s *countingInput) count(n int) {
	s.read += int64(n)
	s.progress.show(float64(s.read) / float64(max(s.Size(), 1)))
}

// Read implements io.Reader.
func (s *countingInput) Read(p []byte) (int, error) {
	n, err := s.Input.Read(p)
	s.count(n)
	return n, err
}

// ReadAt implements io.ReaderAt.
func (s *countingInput) ReadAt(p []byte, offset int64) (int, error) {
	n, err := s.Input.ReadAt(p, offset)
	s.count(n)
	return n, err
}
