package plugin

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// FileSocket is the descriptor from which a program receives files. It is that of its responses, in the other direction.
const FileSocket = 4

// socketPair is like os.Pipe, but can also carry files.
func socketPair() (ours, theirs *os.File, err error) {
	syscall.ForkLock.RLock() // macOS cannot create a socket that is closed on exec.
	defer syscall.ForkLock.RUnlock()
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	unix.CloseOnExec(ends[0])
	unix.CloseOnExec(ends[1])
	if err := unix.SetNonblock(ends[0], true); err != nil { // for deadlines
		return nil, nil, errors.Join(err, unix.Close(ends[0]), unix.Close(ends[1]))
	}
	return os.NewFile(uintptr(ends[0]), "responses"), os.NewFile(uintptr(ends[1]), "responses"), nil
}

// SendFiles passes open files to the program, with one byte on FileSocket. It needs Config.ReceivesFiles.
func (p *Process) SendFiles(files ...*os.File) error {
	descriptors := make([]int, len(files))
	for i, file := range files {
		descriptors[i] = int(file.Fd())
	}
	socket, err := p.responses.SyscallConn()
	if err != nil {
		return err
	}
	var sendErr error
	err = socket.Control(func(fd uintptr) { sendErr = unix.Sendmsg(int(fd), []byte{0}, unix.UnixRights(descriptors...), nil, 0) })
	return errors.Join(err, sendErr)
}
