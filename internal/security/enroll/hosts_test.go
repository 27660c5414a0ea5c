package enroll

import (
	"net"
	"testing"
)

func TestMachineAnnouncesWhereItReachesTheCoordinators(t *testing.T) {
	for _, c := range []struct {
		coordinators []string
		want         string
	}{
		{[]string{"127.0.0.1:7070"}, "127.0.0.1"},
		{[]string{"[::1]:7070", "127.0.0.1:7070"}, "127.0.0.1"},
	} {
		if got, err := HostsToward(c.coordinators); err != nil || got[0] != c.want {
			t.Errorf("%v: %s, %v, want %s", c.coordinators, got, err, c.want)
		}
	}
	if got, err := HostsToward([]string{"nonsense"}); err == nil {
		t.Errorf("without an address of a coordinator: %s", got)
	}
	// An address of this machine beside loopback, if it has one, wins over the coordinator on the same machine.
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, address := range addresses {
		if ip := address.(*net.IPNet).IP; ip.To4() != nil && ip.IsGlobalUnicast() {
			got, err := HostsToward([]string{"127.0.0.1:7070", net.JoinHostPort(ip.String(), "7070")})
			if err != nil || got[0] != ip.String() {
				t.Errorf("beside loopback: %s, %v, want %s", got, err, ip)
			}
		}
	}
}
