package paramserver

import (
	"errors"
	"fmt"
	"os"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/training/shard"
)

// tableFile holds the rows that are spilled to disk. It is unlinked, so it disappears with the process. The first I/O
// error stops the server, and the job recovers as from any lost server (S9).
type tableFile struct {
	*os.File
	fail   func(error)
	faults *fault.Plan
}

// openTableFile implements shard.Table.OpenFile.
func (s *host) openTableFile() (shard.File, error) {
	if s.cfg.Folder != "" {
		if err := os.MkdirAll(s.cfg.Folder, 0o700); err != nil {
			return nil, err
		}
	}
	f, err := os.CreateTemp(s.cfg.Folder, "weir-table-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return tableFile{f, func(err error) {
		s.group.Go(func() error { return fmt.Errorf("embedding table on disk: %w", err) })
	}, s.cfg.Faults}, nil
}

func (f tableFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	if err != nil {
		f.fail(err)
	}
	return n, err
}

func (f tableFile) WriteAt(b []byte, offset int64) (int, error) {
	n, err := 0, f.faults.Err(fault.RowsSpilled, fault.LatestVersion)
	if err == nil {
		n, err = f.File.WriteAt(b, offset)
		f.faults.At(fault.RowsSpilled, fault.LatestVersion)
	}
	if err != nil {
		f.fail(err)
	}
	return n, err
}
