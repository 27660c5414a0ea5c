package enroll

import (
	"errors"
	"fmt"
	"net"
	"slices"
)

// CandidateHosts returns the addresses that this machine could advertise. The source addresses of the routes to the
// coordinators come first, because machines that reach the coordinators can reach those too. No packets are sent.
func CandidateHosts(coordinators []string) (hosts []string, err error) {
	var failed error
	loopback := ""
	for _, address := range coordinators {
		// Connecting a UDP socket only selects a route.
		connection, err := net.Dial("udp", address)
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		local := connection.LocalAddr().(*net.UDPAddr).IP
		connection.Close()
		if local.IsLoopback() { // Use loopback only if all coordinators are local.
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
		return hosts, nil // The first address nearly always works.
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
