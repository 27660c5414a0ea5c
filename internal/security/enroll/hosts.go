package enroll

import (
	"errors"
	"fmt"
	"net"
	"slices"
)

// HostsToward returns the addresses of this machine at which others may reach it. First comes the one from which it reaches the coordinators:
// other machines that reach them reach it there too. Nothing is sent.
func HostsToward(coordinators []string) (hosts []string, err error) {
	var failed error
	loopback := ""
	for _, address := range coordinators {
		// Connecting a socket for datagrams makes the system choose a way, and no more.
		connection, err := net.Dial("udp", address)
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		local := connection.LocalAddr().(*net.UDPAddr).IP
		connection.Close()
		if local.IsLoopback() { // One on this machine itself says nothing, unless all are.
			loopback = local.String()
		} else if !slices.Contains(hosts, local.String()) {
			hosts = append(hosts, local.String())
		}
	}
	if len(hosts) == 0 && loopback != "" {
		return []string{loopback}, nil
	} else if len(hosts) == 0 {
		return nil, fmt.Errorf("detect this machine's address: %w", failed)
	}
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return hosts, nil // the first one will do nearly always
	}
	for _, address := range addresses {
		network, ok := address.(*net.IPNet)
		if !ok || !network.IP.IsGlobalUnicast() || slices.Contains(hosts, network.IP.String()) {
			continue
		}
		hosts = append(hosts, network.IP.String())
	}
	return hosts, nil
}
