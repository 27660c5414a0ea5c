package transport

import (
	"context"
	"errors"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// unixName returns the name of the Unix socket that accompanies a TCP address. Local processes connect over Unix
// sockets, which are cheaper than TCP and can pass shared memory. Deriving the name from the address makes discovery
// unnecessary. The name is abstract, so it is scoped to the network namespace, like the address, and leaves no file
// behind.
func unixName(address string) string { return "@weir/" + address }

// ListenUnix listens on the Unix socket for a TCP address. On failure it returns nil, and all clients use TCP.
func ListenUnix(address string) net.Listener {
	listener, err := net.Listen("unix", unixName(address))
	if err != nil {
		return nil
	}
	return listener
}

// DialUnix connects to a process on this machine. Any user can bind an abstract name, so the peer must be this user or
// root.
func DialUnix(ctx context.Context, address string) (net.Conn, error) {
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
