package transport

import (
	"context"
	"errors"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// Processes on one machine reach each other by Unix sockets, which cost less than TCP and can share memory. Nobody has to be told: such
// a socket is named after the TCP address of the process. The name is an abstract one, which lives in the network namespace of the
// process, as the address does, and leaves no file behind.
func unixName(address string) string { return "@weir/" + address }

// ListenUnix announces the Unix socket beside a TCP address, or returns nil: then all come by TCP.
func ListenUnix(address string) net.Listener {
	listener, err := net.Listen("unix", unixName(address))
	if err != nil {
		return nil
	}
	return listener
}

// dialUnix connects to a process on this machine. Anybody here can take a name, so it must belong to this user or to root.
func dialUnix(ctx context.Context, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", unixName(address))
	if err != nil {
		return nil, err
	}
	raw, err := conn.(*net.UnixConn).SyscallConn()
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	var peer *unix.Ucred
	var peerErr error
	err = raw.Control(func(fd uintptr) { peer, peerErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if err = errors.Join(err, peerErr); err == nil && peer.Uid != 0 && int(peer.Uid) != os.Getuid() {
		err = errors.New("the socket belongs to another user")
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}
