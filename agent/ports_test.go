package agent

import (
	"net"
	"os"
	"path/filepath"
	"testing"
)

func TestReplicaKeepsItsPort(t *testing.T) {
	occupied := map[int]bool{8000: true} // ports that other programs use
	dir := t.TempDir() + "/cache"
	start := func() *portTable {
		p, err := newPortTable(PortRange{First: 8000, Last: 8002}, dir, func(port int) bool { return !occupied[port] })
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	p := start()
	steps := []struct {
		name, slot string
		setup      func()
		want       int
	}{
		{"lowest free port", "a", nil, 8001},
		{"next one", "b", nil, 8002},
		{"same slot, replacement process", "a", nil, 8001},
		{"same slot after an agent restart", "b", func() { p = start() }, 8002},
		{"port released by another program", "c", func() { occupied[8000] = false }, 8000},
		{"previous port taken by another program", "b", func() { occupied[8000], occupied[8002] = true, true }, 8001},
		{"nothing left", "d", func() { occupied[8001] = true }, 0},
		{"least recently assigned port", "d", func() { clear(occupied) }, 8002},
	}
	for _, step := range steps {
		if step.setup != nil {
			step.setup()
		}
		if got, err := p.acquire(step.slot, false); got != step.want || err != nil {
			t.Errorf("%s: port %d, want %d: %v", step.name, got, step.want, err)
		}
	}
	if p, err := newPortTable(PortRange{}, "", nil); err != nil {
		t.Error(err)
	} else if port, err := p.acquire("a", false); port != 0 || err != nil {
		t.Errorf("port without a range = %d, want 0: %v", port, err)
	}
}

func TestCorruptPortsFileIsReplaced(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, portsFile), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	isFree := func(int) bool { return true }
	p, err := newPortTable(PortRange{First: 8000, Last: 8002}, dir, isFree)
	if err == nil {
		t.Error("no error for a corrupt file")
	}
	if port, err := p.acquire("a", false); port != 8000 || err != nil {
		t.Errorf("port %d, %v", port, err)
	}
	if _, err := newPortTable(PortRange{First: 8000, Last: 8002}, dir, isFree); err != nil {
		t.Error(err)
	}
}

func TestPortInUseIsNotFree(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if port := listener.Addr().(*net.TCPAddr).Port; canListen("127.0.0.1")(port) {
		t.Errorf("port %d is in use, but reported as free", port)
	}
}
