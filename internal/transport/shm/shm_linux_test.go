package shm

import (
	"errors"
	"io"
	"net"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// connPair returns both ends of a connection.
func connPair(t *testing.T) (dialed, accepted *net.UnixConn) {
	t.Helper()
	address := &net.UnixAddr{Name: filepath.Join(t.TempDir(), "socket"), Net: "unix"}
	listener, err := net.ListenUnix("unix", address)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if dialed, err = net.DialUnix("unix", nil, address); err != nil {
		t.Fatal(err)
	}
	if accepted, err = listener.AcceptUnix(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dialed.Close(); accepted.Close() })
	return dialed, accepted
}

func TestWritesAreVisibleToPeer(t *testing.T) {
	dialed, accepted := connPair(t)
	first, err := New(4096)
	if err != nil {
		t.Fatal(err)
	}
	local, err := New(1 << 30)
	if err != nil {
		t.Fatal(err)
	}
	if err := Send(dialed, []byte("hello"), first, local); err != nil {
		t.Fatal(err)
	}
	r, b := &Receiver{UnixConn: accepted}, make([]byte, 16)
	if n, err := r.Read(b); err != nil || string(b[:n]) != "hello" {
		t.Fatalf("read %q, %v", b[:n], err)
	}
	all, err := r.Take()
	if err != nil || len(all) != 2 || len(all[0].Bytes()) != 4096 || len(all[1].Bytes()) != 1<<30 {
		t.Fatalf("Take returned %d segments, %v", len(all), err)
	}
	remote := all[1]
	local.Bytes()[1<<29] = 7
	if err := local.Close(); err != nil {
		t.Fatal(err)
	}
	if got := remote.Bytes()[1<<29]; got != 7 {
		t.Errorf("the other side sees %d, want 7", got)
	}
	if err := errors.Join(remote.Close(), all[0].Close(), first.Close()); err != nil {
		t.Fatal(err)
	}
	// The socket still carries ordinary data.
	if _, err := dialed.Write([]byte("more")); err != nil {
		t.Fatal(err)
	}
	if n, err := r.Read(b); err != nil || string(b[:n]) != "more" {
		t.Errorf("read %q, %v", b[:n], err)
	}
}

func TestRevokeSucceedsOnlyOnceThePeerCannotAccessTheMemory(t *testing.T) {
	local, err := New(4096)
	if err != nil {
		t.Fatal(err)
	}
	defer local.Close()
	remote, err := mapSealed(local.File())
	if err != nil {
		t.Fatal(err)
	}
	if local.Revoke() {
		t.Error("revoked while the peer has the memory mapped")
	}
	if err := remote.Close(); err != nil {
		t.Fatal(err)
	}
	if !local.Revoke() {
		t.Error("not revoked after the peer has unmapped the memory")
	}
	if _, err := mapSealed(local.File()); err == nil {
		t.Error("a peer that still has the file could map it again")
	}
}

func TestTakeWithoutSegments(t *testing.T) {
	dialed, accepted := connPair(t)
	if _, err := dialed.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	r := &Receiver{UnixConn: accepted}
	if _, err := r.Read(make([]byte, 16)); err != nil {
		t.Fatal(err)
	}
	if m, err := r.Take(); len(m) > 0 || err != nil {
		t.Errorf("Take = %v, %v; want no segments", m, err)
	}
}

// A peer that closes with unread data resets the connection. Read must fail, and Drop must close the segments received
// earlier.
func TestBrokenConnectionsAreErrors(t *testing.T) {
	dialed, accepted := connPair(t)
	memory, err := New(4096)
	if err != nil {
		t.Fatal(err)
	}
	defer memory.Close()
	if err := Send(dialed, []byte("h"), memory); err != nil {
		t.Fatal(err)
	}
	if _, err := accepted.Write([]byte("a challenge")); err != nil {
		t.Fatal(err)
	}
	r := &Receiver{UnixConn: accepted}
	if _, err := io.ReadFull(r, make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if err := dialed.Close(); err != nil {
		t.Fatal(err)
	}
	if n, err := r.Read(make([]byte, 16)); n != 0 || !errors.Is(err, unix.ECONNRESET) {
		t.Errorf("read %d bytes, %v; want 0 and a reset", n, err)
	}
	fd := r.files[0]
	r.Drop()
	if _, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); !errors.Is(err, unix.EBADF) {
		t.Errorf("the dropped segment is still open: %v", err)
	}
}

// Renew keeps the content and the addresses, but stops sharing with earlier peers.
func TestRenewStopsSharing(t *testing.T) {
	dialed, accepted := connPair(t)
	local, err := New(10_000)
	if err != nil {
		t.Fatal(err)
	}
	defer local.Close()
	if err := Send(dialed, []byte("h"), local); err != nil {
		t.Fatal(err)
	}
	r := &Receiver{UnixConn: accepted}
	if _, err := io.ReadFull(r, make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	all, err := r.Take()
	if err != nil {
		t.Fatal(err)
	}
	remote := all[0]
	defer remote.Close()
	localBytes := local.Bytes()
	localBytes[9_999] = 7
	if err := local.Renew(); err != nil {
		t.Fatal(err)
	}
	if localBytes[9_999] != 7 {
		t.Errorf("the content is %d after the renewal, want 7", localBytes[9_999])
	}
	remote.Bytes()[0], localBytes[9_999] = 1, 8
	if localBytes[0] != 0 || remote.Bytes()[9_999] != 7 {
		t.Errorf("writes are still shared after Renew: %d and %d", localBytes[0], remote.Bytes()[9_999])
	}
	if err := Send(dialed, []byte("h"), local); err != nil {
		t.Errorf("Send after Renew: %v", err)
	}
}

func TestReadOnlyFileGrantsNoWrites(t *testing.T) {
	m, err := New(1)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	file, err := m.OpenReadOnly()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := mapFile(file, 1); err == nil {
		t.Error("the file can be mapped for writing")
	}
	if info, err := file.Stat(); err != nil || info.Mode()&0o077 != 0 {
		t.Errorf("other users can open the file again: %v, %v", info, err)
	}
}
