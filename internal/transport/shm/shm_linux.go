package shm

import (
	"errors"
	"fmt"
	"net"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// maxBytes limits the size of a segment received from another process.
const maxBytes = 1 << 40

// New creates a segment. Pages are allocated on first write, so size may be generous.
func New(size int) (*Memory, error) {
	file, err := newFile(size)
	if err != nil {
		return nil, err
	}
	m, err := newMemory(file, size)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return m, nil
}

// NewInherited creates a segment for a child process, which inherits its File. Unlike New, it works on every platform.
func NewInherited(size int) (*Memory, error) { return New(size) }

// Renew replaces the segment with a new one that has the same addresses and content. Processes that mapped the old
// segment keep it, and no longer share writes with this process. The memory must not be written during the call. On
// error, nothing has changed.
func (m *Memory) Renew() error {
	if len(m.bytes) == 0 {
		return nil
	}
	file, err := newFile(len(m.bytes))
	if err != nil {
		return err
	}
	if _, err = file.WriteAt(m.bytes, 0); err == nil {
		_, err = unix.MmapPtr(int(file.Fd()), 0, unsafe.Pointer(&m.bytes[0]), uintptr(len(m.bytes)),
			unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_NORESERVE|unix.MAP_FIXED)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("renew shared memory of %d bytes: %w", len(m.bytes), err), file.Close())
	}
	old := m.file
	m.file, m.fileID = file, numFiles.Add(1)
	return old.Close()
}

// Revoke unmaps a segment that this process has created. If no other process has it mapped, it returns true, and none can
// map it later. Only Revoke and Close may follow.
func (m *Memory) Revoke() bool {
	if m.unmap() != nil {
		return false
	}
	// The kernel refuses this seal while a writable mapping exists, and such mappings once it is set.
	_, err := unix.FcntlInt(m.file.Fd(), unix.F_ADD_SEALS, unix.F_SEAL_WRITE)
	return err == nil
}

// Discard frees all pages of a segment that this process has created. The content is then undefined.
func (m *Memory) Discard() {
	// On failure the pages merely stay allocated.
	_ = unix.Fallocate(int(m.file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, int64(len(m.bytes)))
}

// newFile creates a sealed memfd of the given size.
func newFile(size int) (*os.File, error) {
	fd, err := unix.MemfdCreate("weir", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return nil, fmt.Errorf("shared memory: %w", err)
	}
	file := os.NewFile(uintptr(fd), "weir")
	if err = file.Truncate(int64(size)); err == nil {
		// Shrinking the file would crash any process that accesses the lost pages.
		_, err = unix.FcntlInt(file.Fd(), unix.F_ADD_SEALS, unix.F_SEAL_SHRINK)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("shared memory of %d bytes: %w", size, err), file.Close())
	}
	return file, nil
}

func newMemory(file *os.File, size int) (*Memory, error) {
	m, err := mapFile(file, size)
	if err == nil {
		m.file, m.fileID = file, numFiles.Add(1)
	}
	return m, err
}

// Send passes segments to the peer along with b, which must not be empty.
func Send(conn *net.UnixConn, b []byte, segments ...*Memory) error {
	files := make([]int, len(segments))
	for i, m := range segments {
		files[i] = int(m.file.Fd())
	}
	_, _, err := conn.WriteMsgUnix(b, unix.UnixRights(files...), nil)
	return err
}

// maxSegments is the maximum number of segments per message.
const maxSegments = 2

// Receiver reads from a Unix socket and collects the segments passed along with the data.
type Receiver struct {
	*net.UnixConn
	files []int
	done  bool
}

// Read implements io.Reader.
func (r *Receiver) Read(b []byte) (int, error) {
	if r.done || len(b) == 0 { // ReadMsgUnix would consume a byte even for an empty b.
		return r.UnixConn.Read(b)
	}
	rights := make([]byte, unix.CmsgSpace(4*maxSegments))
	n, size, _, _, err := r.ReadMsgUnix(b, rights)
	if err != nil {
		return 0, err // On error, n is the system call's negative result.
	}
	if messages, parseErr := unix.ParseSocketControlMessage(rights[:size]); parseErr == nil {
		for i := range messages {
			if files, err := unix.ParseUnixRights(&messages[i]); err == nil {
				r.files = append(r.files, files...)
			}
		}
	}
	return n, nil
}

// Drop closes the received segments that Take has not returned. It is idempotent.
func (r *Receiver) Drop() {
	for _, fd := range r.files {
		_ = unix.Close(fd) // The content is not needed.
	}
	r.files = nil
}

// Take maps and returns the segments received so far, if any. Later reads accept no more segments.
func (r *Receiver) Take() (segments []*Memory, err error) {
	r.done = true
	for _, fd := range r.files {
		file := os.NewFile(uintptr(fd), "weir")
		if err == nil {
			var m *Memory
			if m, err = mapSealed(file); err == nil {
				segments = append(segments, m)
			}
		}
		_ = file.Close() // The mapping outlives the file.
	}
	r.files = nil
	if err != nil {
		for _, m := range segments {
			err = errors.Join(err, m.Close())
		}
		return nil, err
	}
	return segments, nil
}

func mapSealed(file *os.File) (*Memory, error) {
	seals, err := unix.FcntlInt(file.Fd(), unix.F_GET_SEALS, 0)
	if err != nil || seals&unix.F_SEAL_SHRINK == 0 {
		return nil, errors.Join(errors.New("shared memory: the file lacks the F_SEAL_SHRINK seal"), err)
	}
	info, err := file.Stat()
	if err != nil {
		return nil, fmt.Errorf("shared memory: %w", err)
	}
	if info.Size() > maxBytes {
		return nil, fmt.Errorf("shared memory of %d bytes exceeds the limit of %d", info.Size(), maxBytes)
	}
	return mapFile(file, int(info.Size()))
}

func mapFile(file *os.File, size int) (*Memory, error) {
	bytes, err := unix.Mmap(int(file.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_NORESERVE)
	if err != nil {
		return nil, fmt.Errorf("map shared memory of %d bytes: %w", size, err)
	}
	return &Memory{bytes: bytes}, nil
}

// Close unmaps the memory. The other process keeps its own mapping.
func (m *Memory) Close() error {
	if m == nil {
		return nil
	}
	err := m.unmap()
	if m.file != nil {
		err = errors.Join(err, m.file.Close())
	}
	return err
}

func (m *Memory) unmap() error {
	if m.bytes == nil {
		return nil
	}
	err := unix.Munmap(m.bytes)
	m.bytes = nil
	return err
}
