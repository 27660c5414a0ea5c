package enroll

import (
	"net"
	"testing"
)

func TestCandidateHostsPreferRouteToCoordinators(t *testing.T) {
	for _, c := range []struct {
		coordinators []string
		want         string
	}{
		{[]string{"127.0.0.1:7070"}, "127.0.0.1"},
		{[]string{"[::1]:7070", "127.0.0.1:7070"}, "127.0.0.1"},
	} {
		if got, err := CandidateHosts(c.coordinators); err != nil || got[0] != c.want {
			t.Errorf("%v: %s, %v, want %s", c.coordinators, got, err, c.want)
		}
	}
	if got, err := CandidateHosts([]string{"nonsense"}); err == nil {
		t.Errorf("invalid coordinator address: got %s, want an error", got)
	}
	// A non-loopback address, if this machine has one, takes precedence over loopback.
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, address := range addresses {
		if ip := address.(*net.IPNet).IP; ip.To4() != nil && ip.IsGlobalUnicast() {
			got, err := CandidateHosts([]string{"127.0.0.1:7070", net.JoinHostPort(ip.String(), "7070")})
			if err != nil || got[0] != ip.String() {
				t.Errorf("with a non-loopback coordinator: got %s, %v; want %s", got, err, ip)
			}
		}
	}
}
