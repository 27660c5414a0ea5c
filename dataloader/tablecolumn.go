package dataloader

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"unsafe"
)

// TableFile is the destination of Write.
type TableFile interface {
	io.ReaderAt
	io.WriterAt
}

// ScratchFile is a TableFile that also provides a temporary file. It must not close the temporary file before Write
// returns.
type ScratchFile interface {
	TableFile
	Scratch() (TableFile, error)
}

// column accumulates the values of one column of a table, either in memory or, through a buffer, in its section of a
// table file.
type column[T number] struct {
	values []T // all values, or only the unflushed ones if file is set

	file    TableFile // nil for a table in memory
	offset  int64
	written int64  // bytes
	sum     uint32 // CRC-32C of the written bytes
}

// bufferBytes is the buffer size at which a column is flushed.
const bufferBytes = 1 << 20

// extend appends n values and returns them. The caller must fill them in before the next call.
func (c *column[T]) extend(n int) ([]T, error) {
	if c.file != nil && len(bytesOf(c.values)) >= bufferBytes {
		if err := c.flush(); err != nil {
			return nil, err
		}
	}
	length := len(c.values)
	c.values = slices.Grow(c.values, n)[:length+n]
	return c.values[length:], nil
}

// add appends values.
func (c *column[T]) add(values []T) error {
	added, err := c.extend(len(values))
	copy(added, values)
	return err
}

// flush writes the buffered values to the file, if there is one.
func (c *column[T]) flush() error {
	if c.file == nil {
		return nil
	}
	content := bytesOf(c.values)
	if _, err := c.file.WriteAt(content, c.offset+c.written); err != nil {
		return err
	}
	c.written += int64(len(content))
	c.sum = crc32.Update(c.sum, castagnoli, content)
	c.values = c.values[:0]
	return nil
}

// rewrite calls f on all values, one buffer at a time, and stores its modifications.
func (c *column[T]) rewrite(f func(values []T) error) error {
	if c.file == nil {
		return f(c.values)
	}
	if err := c.flush(); err != nil {
		return err
	}
	total := c.written
	c.written, c.sum = 0, 0
	for c.written < total {
		n := int(min(bufferBytes, total-c.written)) / sizeOf[T]()
		c.values = slices.Grow(c.values[:0], n)[:n]
		if _, err := c.file.ReadAt(bytesOf(c.values), c.offset+c.written); err != nil {
			return err
		}
		if err := errors.Join(f(c.values), c.flush()); err != nil {
			return err
		}
	}
	return nil
}

// number is the element type of a table column. On the little-endian machines that package wire supports, its
// representation in memory equals that in a table file.
type number interface {
	float32 | int32 | uint8 | uint32 | uint64
}

// bytesOf returns the memory of values without copying it.
func bytesOf[T number](values []T) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(values))), sizeOf[T]()*len(values))
}

// stringIn returns memory as a string without copying it.
func stringIn(memory []byte) string { return unsafe.String(unsafe.SliceData(memory), len(memory)) }

// valuesIn is the inverse of bytesOf. It panics unless memory is an aligned array of T.
func valuesIn[T number](memory []byte) []T {
	first, size := unsafe.Pointer(unsafe.SliceData(memory)), sizeOf[T]()
	if uintptr(first)%uintptr(size) != 0 || len(memory)%size != 0 {
		panic(fmt.Sprintf("dataloader: %d bytes at %p are not an aligned array of %d-byte values", len(memory), first, size))
	}
	return unsafe.Slice((*T)(first), len(memory)/size)
}

func sizeOf[T number]() int {
	var value T
	return int(unsafe.Sizeof(value))
}
