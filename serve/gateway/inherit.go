package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/wait/timescale"
	"github.com/weir-ml/weir/serve/discovery"
)

// A new gateway takes over the listening socket of a gateway whose supervisor was killed (X6). If it bound a second
// socket, the kernel would divide new connections between the two, and those in the old socket's backlog would be reset
// when it closed.

// Listen opens the listening socket for the gateway of dir, or inherits it from the previous gateway of dir. It never
// shares an address with the gateway of another directory, because each would get half of the requests without knowing
// the other's deployments.
func Listen(ctx context.Context, dir, address string) (socket *os.File, inherited bool, err error) {
	if socket, err = Inherit(dir, address); err == nil {
		return socket, true, nil
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, false, fmt.Errorf("%s is in use by another agent's gateway or another program; stop that process, "+
			"or choose another port (--serve-port for an agent, --listen for a standalone gateway)", address)
	}
	if err != nil {
		return nil, false, err
	}
	defer listener.Close() // The duplicate stays open.
	raw, err := listener.(*net.TCPListener).SyscallConn()
	if err != nil {
		return nil, false, err
	}
	// Duplicate the descriptor directly. The File method could switch the shared socket to blocking mode, and the socket
	// could then not be closed during an accept.
	var fd int
	var duplicateErr error
	err = raw.Control(func(socket uintptr) { fd, duplicateErr = unix.FcntlInt(socket, unix.F_DUPFD_CLOEXEC, 0) })
	if err = errors.Join(err, duplicateErr); err != nil {
		return nil, false, err
	}
	return os.NewFile(uintptr(fd), "socket"), false, nil
}

// Inherit returns the listening socket of the running gateway of dir, if that gateway listens on address.
func Inherit(dir, address string) (socket *os.File, err error) {
	wantAddr, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		return nil, err
	}
	path, release, err := discovery.Socket(dir, discovery.SocketFile)
	if err != nil {
		return nil, err
	}
	defer release()
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(timescale.Of(time.Second))) // fails only if the connection is closed
	if _, err := io.WriteString(conn, "GET /socket HTTP/1.0\r\n\r\n"); err != nil {
		return nil, err
	}
	rights := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := conn.ReadMsgUnix(make([]byte, 1), rights)
	if err != nil {
		return nil, err
	}
	messages, err := unix.ParseSocketControlMessage(rights[:n])
	if err != nil || len(messages) != 1 {
		return nil, errors.Join(errors.New("the running gateway did not hand over its listening socket"), err)
	}
	sockets, err := unix.ParseUnixRights(&messages[0])
	if err != nil {
		return nil, err
	}
	syscall.CloseOnExec(sockets[0])
	socket = os.NewFile(uintptr(sockets[0]), "socket")
	name, err := unix.Getsockname(sockets[0])
	if err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	var boundAddr net.TCPAddr
	switch name := name.(type) {
	case *unix.SockaddrInet4:
		boundAddr = net.TCPAddr{IP: name.Addr[:], Port: name.Port}
	case *unix.SockaddrInet6:
		boundAddr = net.TCPAddr{IP: name.Addr[:], Port: name.Port}
	}
	isWildcard := len(wantAddr.IP) == 0 || wantAddr.IP.IsUnspecified()
	isSameHost := boundAddr.IP.IsUnspecified() == isWildcard && (isWildcard || boundAddr.IP.Equal(wantAddr.IP))
	if boundAddr.Port != wantAddr.Port || !isSameHost {
		return nil, errors.Join(fmt.Errorf("the running gateway listens on %v, not on the requested address", &boundAddr), socket.Close())
	}
	return socket, nil
}

// sendSocket passes the listener's descriptor to the client over the Unix socket.
func sendSocket(w http.ResponseWriter, listener net.Listener) error {
	socket, ok := listener.(syscall.Conn)
	hijacker, canHijack := w.(http.Hijacker)
	if !ok || !canHijack {
		return errors.ErrUnsupported
	}
	conn, _, err := hijacker.Hijack()
	if err != nil {
		return err
	}
	defer conn.Close()
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	var sendErr error
	err = raw.Control(func(fd uintptr) {
		_, _, sendErr = conn.(*net.UnixConn).WriteMsgUnix([]byte{0}, unix.UnixRights(int(fd)), nil)
	})
	return errors.Join(err, sendErr)
}
