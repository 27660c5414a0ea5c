package shard

import (
	"errors"
	"fmt"
	"io"
	"unsafe"
)

// File is private scratch storage for rows that do not fit in memory. Its contents do not outlive the partition.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
}

// ErrDisk reports an I/O error on a table's file. The partition cannot be updated afterward.
var ErrDisk = errors.New("disk I/O for an embedding table failed")

// blockFlags holds the cache state of a block.
type blockFlags uint8

const (
	blockUsed  blockFlags = 1 << iota // referenced since the clock hand last passed
	blockDirty                        // dirty
)

// diskBlockBytes is the maximum size of an on-disk block, unless a single record is larger. It is small because reading
// one record reads its whole block.
const diskBlockBytes = 8 << 10

// disk caches the recently used blocks of a table in memory and spills the others to a file. It evicts with the CLOCK
// approximation of LRU (Corbató 1968).
type disk struct {
	open       func() (File, error)
	file       File
	blockBytes int
	flags      []blockFlags
	resident   []uint32 // indices of the blocks in memory
	hand       int
	spare      [][]uint64 // buffers of evicted blocks
	preimages  File       // preimages of blocks for open snapshots, or nil
	err        error      // first error; all later reads return zeros
}

// newDiskRecords returns a record store that spills to a file.
func newDiskRecords(width int, open func() (File, error)) (records, error) {
	s := newRecords(width)
	for s.bits = 0; 2*8*s.words<<s.bits <= diskBlockBytes; s.bits++ {
	}
	file, err := open()
	if err != nil {
		return s, fmt.Errorf("%w: %w", ErrDisk, err)
	}
	s.disk = &disk{open: open, file: file, blockBytes: 8 * s.words << s.bits}
	return s, nil
}

func (d *disk) fail(err error) {
	if d.err == nil {
		d.err = fmt.Errorf("%w: %w", ErrDisk, err)
	}
}

func (d *disk) close() {
	if d.preimages != nil {
		d.closePreimages()
	}
	d.fail(errors.New("the file is closed"))
	_ = d.file.Close() // The contents are disposable.
}

// add appends a zeroed block.
func (d *disk) add(blocks [][]uint64) [][]uint64 {
	d.flags = append(d.flags, blockUsed|blockDirty)
	d.resident = append(d.resident, uint32(len(blocks)))
	b := d.allocBlock()
	clear(b)
	return append(blocks, b)
}

// allocBlock returns an uninitialized block buffer.
func (d *disk) allocBlock() []uint64 {
	n := len(d.spare)
	if n == 0 {
		return make([]uint64, d.blockBytes/8)
	}
	b := d.spare[n-1]
	d.spare = d.spare[:n-1]
	return b
}

// fetch loads a block into memory. It never evicts, because the caller may hold records; see evict.
func (d *disk) fetch(blocks [][]uint64, i int) []uint64 {
	b := d.allocBlock()
	d.read(d.file, i, b)
	blocks[i] = b
	d.flags[i] |= blockUsed
	d.resident = append(d.resident, uint32(i))
	return b
}

// bytesOf returns a block's bytes in native order, which is safe because the file never leaves this machine.
func bytesOf(b []uint64) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(b))), 8*len(b))
}

func (d *disk) read(from File, i int, b []uint64) {
	if d.err == nil {
		if _, err := from.ReadAt(bytesOf(b), int64(i)*int64(d.blockBytes)); err != nil {
			d.fail(err)
		}
	}
	if d.err != nil {
		clear(b)
	}
}

func (d *disk) write(to File, i int, b []uint64) {
	if d.err != nil {
		return
	}
	if _, err := to.WriteAt(bytesOf(b), int64(i)*int64(d.blockBytes)); err != nil {
		d.fail(err)
	}
}

// openPreimages creates the preimage file if it does not exist.
func (d *disk) openPreimages() (err error) {
	if d.preimages == nil {
		d.preimages, err = d.open()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrDisk, err)
	}
	return nil
}

func (d *disk) closePreimages() {
	_ = d.preimages.Close() // The contents are disposable.
	d.preimages = nil
}

// evict removes blocks from memory until at most limit remain. It invalidates all records that the caller holds.
func (d *disk) evict(blocks [][]uint64, limit int) {
	for len(d.resident) > limit {
		if d.hand >= len(d.resident) {
			d.hand = 0
		}
		i := d.resident[d.hand]
		if d.flags[i]&blockUsed != 0 {
			d.flags[i] &^= blockUsed
			d.hand++
			continue
		}
		if d.flags[i]&blockDirty != 0 {
			d.write(d.file, int(i), blocks[i])
			d.flags[i] &^= blockDirty
		}
		if len(d.spare) < minResidentBlocks {
			d.spare = append(d.spare, blocks[i])
		}
		blocks[i] = nil
		last := len(d.resident) - 1
		d.resident[d.hand] = d.resident[last]
		d.resident = d.resident[:last]
	}
}
