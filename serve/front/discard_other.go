//go:build !linux

package front

import "net"

// discardConn drops the next n bytes of a connection.
func discardConn(conn net.Conn, n int64) error { return discardReader(conn, n) }
