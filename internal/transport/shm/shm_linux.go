package shm

import (
	"errors"
	"fmt"
	"net"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// maxBytes bounds what a process maps because another one asks for it.
const maxBytes = 1 << 40

// New makes memory. A page takes no room before it is written to, so size may be generous.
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

// Renew leaves the memory to those who have mapped it and takes other memory in its place, at the same addresses and with the same content: what this
// process does there from now on nobody else sees, and the other way round. Nobody may write there meanwhile. After an error nothing has changed.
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
	m.file = file
	return old.Close()
}

// newFile makes memory that is not mapped yet.
func newFile(size int) (*os.File, error) {
	fd, err := unix.MemfdCreate("weir", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return nil, fmt.Errorf("shared memory: %w", err)
	}
	file := os.NewFile(uintptr(fd), "weir")
	if err = file.Truncate(int64(size)); err == nil {
		// Memory that shrinks would end whoever touches it.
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
		m.file = file
	}
	return m, err
}

// Send gives memory to the other end of a connection, with some bytes, which are at least one.
func Send(conn *net.UnixConn, b []byte, memories ...*Memory) error {
	files := make([]int, len(memories))
	for i, m := range memories {
		files[i] = int(m.file.Fd())
	}
	_, _, err := conn.WriteMsgUnix(b, unix.UnixRights(files...), nil)
	return err
}

// maxMemories is how many pieces may come with a message.
const maxMemories = 2

// Receiver reads from a Unix socket and keeps the memory that comes with the bytes.
type Receiver struct {
	*net.UnixConn
	files []int
	done  bool
}

// Read reads bytes.
func (r *Receiver) Read(b []byte) (int, error) {
	if r.done || len(b) == 0 { // A message takes a byte at least.
		return r.UnixConn.Read(b)
	}
	rights := make([]byte, unix.CmsgSpace(4*maxMemories))
	n, size, _, _, err := r.ReadMsgUnix(b, rights)
	if err != nil {
		return 0, err // It has the results of the system call, which are negative.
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

// Drop closes what has come and was not taken. It may be called again.
func (r *Receiver) Drop() {
	for _, fd := range r.files {
		_ = unix.Close(fd) // nothing in it is needed
	}
	r.files = nil
}

// Take maps the memory that has come so far, perhaps none. Later reads expect no more.
func (r *Receiver) Take() (memories []*Memory, err error) {
	r.done = true
	for _, fd := range r.files {
		file := os.NewFile(uintptr(fd), "weir")
		if err == nil {
			var m *Memory
			if m, err = mapSealed(file); err == nil {
				memories = append(memories, m)
			}
		}
		_ = file.Close() // the mapping stays
	}
	r.files = nil
	if err != nil {
		for _, m := range memories {
			err = errors.Join(err, m.Close())
		}
		return nil, err
	}
	return memories, nil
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
	err := unix.Munmap(m.bytes)
	if m.file != nil {
		err = errors.Join(err, m.file.Close())
	}
	return err
}
