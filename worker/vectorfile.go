package worker

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
)

// vectorFile is a flat vector in a temporary file, for a model that does not fit in the worker's memory.
type vectorFile struct {
	file *os.File
	// mapped is a read-only view of the file. The parts that have been read take memory until evict is called.
	mapped []float32
}

// newVectorFile returns a vector of zeros. The caller must close it.
func newVectorFile(length int) (*vectorFile, error) {
	file, err := rowdisk.Scratch("")
	if err != nil {
		return nil, scratchError(err)
	}
	var content []byte
	if err = file.Truncate(4 * int64(length)); err == nil {
		content, err = rowdisk.Map(file)
	}
	if err != nil {
		_ = file.Close() // It holds nothing.
		return nil, scratchError(err)
	}
	return &vectorFile{file: file, mapped: raw.Floats(content)}, nil
}

var errScratch = errors.New("cannot keep the model's parameters in a temporary file")

func scratchError(cause error) error {
	return fmt.Errorf("%w: %w; TMPDIR needs space for twice the model", errScratch, cause)
}

// copyVersion copies all shards of a version from the servers. The caller must close the result.
func (l *loop) copyVersion(version uint64) (*vectorFile, error) {
	v, err := newVectorFile(l.model.NumParameters())
	if err != nil {
		return nil, err
	}
	read := model.Reader(func(dst []float32, first int) error { return l.client.Read(version, dst, first) })
	if err := read.Scan(0, len(v.mapped), v.write); err != nil {
		v.close()
		return nil, err
	}
	return v, nil
}

// read is a model.Reader.
func (v *vectorFile) read(dst []float32, first int) error {
	_, err := v.file.ReadAt(raw.Bytes(dst), 4*int64(first))
	return err
}

func (v *vectorFile) write(values []float32, first int) error {
	if _, err := v.file.WriteAt(raw.Bytes(values), 4*int64(first)); err != nil {
		return scratchError(err)
	}
	return nil
}

// add adds values to the vector from offset first.
func (v *vectorFile) add(values []float32, first int) error {
	return model.Reader(v.read).Scan(first, first+len(values), func(sum []float32, at int) error {
		kernel.Add(sum, values[at-first:][:len(sum)])
		return v.write(sum, at)
	})
}

func (v *vectorFile) evict() {
	_ = unix.Madvise(raw.Bytes(v.mapped), unix.MADV_DONTNEED) // After a failure, the kernel can still reclaim the pages.
}

// close deletes the file. Errors do not matter, because its content is no longer needed.
func (v *vectorFile) close() {
	_ = rowdisk.Unmap(raw.Bytes(v.mapped))
	_ = v.file.Close()
}
