package netns

import (
	"net"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"
)

func TestParseSentBytes(t *testing.T) {
	const others = "Inter-|   Receive |  Transmit\n    lo: 1 2 0 0 0 0 0 0 3 4 0 0 0 0 0 0\n veth0: 5 6 0 0 0 0 0 0 7 8 0 0 0 0 0 0\n"
	if sent, err := parseSentBytes(others + "  eth0:12345678901 9 0 0 0 0 0 0 98765432109 10 0 0 0 0 0 0\n"); sent != 98765432109 || err != nil {
		t.Errorf("got %d, %v", sent, err)
	}
	if _, err := parseSentBytes(others + "  eth0: 1 2\n"); err == nil {
		t.Error("a truncated line was accepted")
	}
}

func TestCheckNamesTheRemedy(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	want := "install the package iproute2"
	if runtime.GOOS != "linux" {
		want = "use a Linux machine"
	} else if os.Geteuid() != 0 {
		want = "sudo"
	}
	if err := Check(); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestHostsAreConnectedUntilPowerOff(t *testing.T) {
	if err := Check(); err != nil {
		t.Skip("SKIPPED: ", err)
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	lan, err := NewLAN()
	must(err)
	defer func() { must(lan.Close()) }()
	a, err := lan.AddHost("a", 1)
	must(err)
	b, err := lan.AddHost("b", 2)
	must(err)
	must(a.Shape(200e6))
	if name, err := b.Command(t.Context(), "hostname").Output(); string(name) != "b\n" {
		t.Errorf("host name %q: %v", name, err)
	}
	var listener net.Listener
	must(b.Do(func() (err error) { listener, err = net.Listen("tcp", b.Address+":0"); return err }))
	defer listener.Close()
	dial := func(timeout time.Duration) error {
		return a.Do(func() error {
			conn, err := net.DialTimeout("tcp", listener.Addr().String(), timeout)
			if err != nil {
				return err
			}
			return conn.Close()
		})
	}
	must(dial(timeout))
	if sent, err := a.SentBytes(); sent == 0 {
		t.Errorf("no bytes were counted: %v", err)
	}

	for _, delay := range []time.Duration{5 * time.Millisecond, 20 * time.Millisecond} {
		must(a.Delay(delay))
		must(b.Delay(delay))
		start := time.Now()
		must(dial(timeout))
		if elapsed := time.Since(start); elapsed < 4*delay {
			t.Errorf("a round trip takes %v with a delay of %v on each link", elapsed, delay)
		}
	}

	sleeper := b.Command(t.Context(), "sh", "-c", "echo; exec sleep 60")
	output, err := sleeper.StdoutPipe()
	must(err)
	must(sleeper.Start())
	_, err = output.Read(make([]byte, 1))
	must(err)
	must(b.PowerOff())
	if sleeper.Wait() == nil {
		t.Error("a process survived")
	}
	if dial(200*time.Millisecond) == nil {
		t.Error("the link is still up")
	}
}
