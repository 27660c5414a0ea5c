package bootstrap

import (
	"net"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/security/enroll"
)

// addressesIn returns the addresses in a flag of the form [TOKEN@]HOST[:PORT],... It does not check the token, which a
// machine that has already joined does not need.
func addressesIn(flag string) []string {
	if _, list, hasToken := strings.Cut(flag, "@"); hasToken {
		return enroll.ParseAddresses(list)
	}
	return enroll.ParseAddresses(flag)
}

// raftAddressesOf returns the Raft addresses that belong to the API addresses of coordinators.
func raftAddressesOf(apiAddresses []string) (addresses []string) {
	for _, address := range apiAddresses {
		host, portText, _ := net.SplitHostPort(address) // An invalid address has no port, and is skipped.
		if port, err := strconv.Atoi(portText); err == nil {
			addresses = append(addresses, net.JoinHostPort(host, strconv.Itoa(port+raftPortOffset)))
		}
	}
	return addresses
}
