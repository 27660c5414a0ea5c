package telemetry

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"io"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/host/uid"
)

// fromRun reports whether the peer of a local connection may be a run's program. On a machine where runs have separate
// user ids, it fails closed: it returns true unless the kernel lists the caller's socket under a user id that is not a
// run's.
func fromRun(conn net.Conn) bool {
	if !uid.InUse() {
		return false
	}
	caller, callerErr := netip.ParseAddrPort(conn.RemoteAddr().String())
	server, serverErr := netip.ParseAddrPort(conn.LocalAddr().String())
	if callerErr != nil || serverErr != nil {
		return true
	}
	const maxAttempts = 3 // Reading the table can skip a socket while others are being closed.
	for range maxAttempts {
		for _, path := range []string{"/proc/self/net/tcp", "/proc/self/net/tcp6"} {
			table, err := os.Open(path)
			if err != nil {
				continue // The kernel may lack IPv6.
			}
			owner, found := socketOwner(table, caller, server)
			_ = table.Close() // read-only
			if found {
				return uid.IsRunUser(owner)
			}
		}
	}
	return true
}

// socketOwner finds the user id of a TCP socket in a table in the format of /proc/net/tcp.
func socketOwner(table io.Reader, local, remote netip.AddrPort) (id uint32, found bool) {
	const localField, remoteField, userField, inodeField = 1, 2, 7, 9
	for scanner := bufio.NewScanner(table); scanner.Scan(); {
		fields := strings.Fields(scanner.Text())
		// A socket that its process has closed has no inode, and may be listed as root's.
		if len(fields) <= inodeField || fields[inodeField] == "0" {
			continue
		}
		if isEndpoint(fields[localField], local) && isEndpoint(fields[remoteField], remote) {
			owner, err := strconv.ParseUint(fields[userField], 10, 32)
			return uint32(owner), err == nil
		}
	}
	return 0, false
}

// isEndpoint compares a field such as "0100007F:1BA7" with an endpoint. The address consists of 32-bit words in the
// machine's byte order.
func isEndpoint(field string, endpoint netip.AddrPort) bool {
	host, port, _ := strings.Cut(field, ":")
	if number, err := strconv.ParseUint(port, 16, 16); err != nil || uint16(number) != endpoint.Port() {
		return false
	}
	raw, err := hex.DecodeString(host)
	for i := 0; i+4 <= len(raw); i += 4 {
		binary.NativeEndian.PutUint32(raw[i:], binary.BigEndian.Uint32(raw[i:]))
	}
	address, ok := netip.AddrFromSlice(raw)
	return err == nil && ok && address.Unmap() == endpoint.Addr().Unmap().WithZone("")
}
