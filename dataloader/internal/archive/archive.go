// Package archive opens the single table in a ZIP archive. Start with Open.
package archive

import (
	"archive/zip"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/directory"
)

// Limits of an archive. Sizes are checked before unpacking, and archive/zip fails if a file exceeds its declared size.
const (
	MaxEntries = 10_000
	// MaxBytes bounds a table that is read as a stream.
	MaxBytes = 16 << 30
	// MaxLoadedBytes bounds a table that must be unpacked into memory.
	MaxLoadedBytes = 256 << 20
)

// Open returns the archive's only file of the highest positive rank or, if no file has a positive rank, its only Parquet
// file. skipped names the other files that may hold records. Directories and hidden files are ignored.
func Open(in io.ReaderAt, size int64, rank func(name string) int) (table *zip.File, skipped []string, err error) {
	r, err := Read(in, size)
	if err != nil {
		return nil, nil, err
	}
	files := slices.DeleteFunc(slices.Clone(r.File), func(f *zip.File) bool {
		isAuxiliary := rank(path.Base(f.Name)) == 0 && directory.IsAuxiliary(f.Name)
		return isAuxiliary || strings.HasSuffix(f.Name, "/") || strings.HasPrefix(f.Name, "__MACOSX/")
	})
	table, err = choose(files, rank)
	if err != nil {
		return nil, nil, err
	}
	for _, f := range files {
		if f != table {
			skipped = append(skipped, f.Name)
		}
	}
	return table, skipped, nil
}

// isParquet reports whether a file can be unpacked, and begins like Parquet.
func isParquet(f *zip.File) bool {
	const magic = "PAR1"
	content, err := f.Open()
	if err != nil {
		return false
	}
	defer content.Close() // read only
	head := make([]byte, len(magic))
	_, err = io.ReadFull(content, head)
	return err == nil && string(head) == magic
}

// choose returns the table among the files of an archive, if it can be read.
func choose(files []*zip.File, rank func(name string) int) (*zip.File, error) {
	var best []*zip.File
	bestRank := 1
	for _, f := range files {
		switch r := rank(path.Base(f.Name)); {
		case r > bestRank:
			best, bestRank = []*zip.File{f}, r
		case r == bestRank:
			best = append(best, f)
		}
	}
	if len(best) == 0 {
		for _, f := range files {
			// The caller has no reader for an archive within the archive, whatever it contains.
			if directory.MayBeParquet(f.Name) && !strings.EqualFold(path.Ext(f.Name), ".zip") && isParquet(f) {
				best = append(best, f)
			}
		}
	}
	switch {
	case len(best) == 0:
		return nil, errors.New("the archive contains no table in a supported format; unpack it and specify the file to read")
	case len(best) > 1:
		return nil, fmt.Errorf("the archive contains %d tables, such as %q and %q; unpack it and specify the files to read",
			len(best), best[0].Name, best[1].Name)
	case best[0].Flags&1 != 0:
		return nil, errors.New("the archive is encrypted; unpack it first")
	case best[0].Method != zip.Store && best[0].Method != zip.Deflate:
		return nil, fmt.Errorf("the archive uses compression method %d, and only Deflate is supported; unpack it first", best[0].Method)
	case best[0].UncompressedSize64 > MaxBytes:
		return nil, fmt.Errorf("%q unpacks to more than the limit of %d GiB; unpack it first", best[0].Name, MaxBytes>>30)
	}
	return best[0], nil
}

// Read reads the central directory of an archive.
func Read(in io.ReaderAt, size int64) (*zip.Reader, error) {
	if size < 0 {
		return nil, errors.New("ZIP-based formats must be read from a file, not from a stream")
	}
	r, err := zip.NewReader(&readAhead{in: in, size: size}, size)
	if errors.Is(err, zip.ErrFormat) {
		return nil, errors.New("the file is not a ZIP archive, or is truncated; download or save it again")
	}
	if err != nil && !errors.Is(err, zip.ErrInsecurePath) { // Nothing is written to disk.
		return nil, err
	}
	if len(r.File) > MaxEntries {
		return nil, fmt.Errorf("the archive has too many entries: got %d, the limit is %d; unpack it first", len(r.File), MaxEntries)
	}
	return r, nil
}

// Load unpacks a file into memory, for formats that need random access.
func Load(f *zip.File) ([]byte, error) {
	if f.UncompressedSize64 > MaxLoadedBytes {
		return nil, fmt.Errorf("%q unpacks to more than the limit of %d MiB for its format; unpack it first", f.Name, MaxLoadedBytes>>20)
	}
	content, err := f.Open()
	if err != nil {
		return nil, err
	}
	defer content.Close() // read only
	return io.ReadAll(content)
}

// readAhead turns the small reads of archive/zip into large ones, because each may be a request to a bucket.
type readAhead struct {
	in          io.ReaderAt
	size, start int64
	block       []byte
}

const blockBytes = 1 << 20

func (r *readAhead) ReadAt(p []byte, offset int64) (int, error) {
	end := offset + int64(len(p))
	if len(p) >= blockBytes || offset < 0 || offset >= r.size || end > r.size {
		return r.in.ReadAt(p, offset)
	}
	if offset < r.start || end > r.start+int64(len(r.block)) {
		block := make([]byte, min(blockBytes, r.size-offset))
		if n, err := r.in.ReadAt(block, offset); n < len(block) {
			return 0, err
		}
		r.start, r.block = offset, block
	}
	return copy(p, r.block[offset-r.start:]), nil
}
