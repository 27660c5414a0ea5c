package admin

import (
	"context"
	"crypto/x509"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/weir-ml/weir/coordinator/internal/portmux"
	"github.com/weir-ml/weir/internal/security/pki"
)

// lookupTimeout bounds resolving the host name of a coordinator.
const lookupTimeout = time.Second

var loopbackHosts = []string{"localhost", "127.0.0.1", "::1"}

// certifiableHosts returns the requested hosts that the calling node's certificate may have (TR8). Other hosts are omitted
// instead of failing the request, because a node works without them.
func (c *call) certifiableHosts(ctx context.Context, requested []string) ([]string, error) {
	own, err := x509.ParseCertificate(c.certs.Keys.Certificate().Certificate[0])
	if err != nil {
		return nil, err
	}
	reserved := slices.Concat(own.DNSNames, c.certs.PublicNames())
	for _, ip := range own.IPAddresses {
		reserved = append(reserved, ip.String())
	}
	var machines []string // the hosts of the coordinators, starting with this one
	for _, address := range c.coordinatorsFrom(c.Config().Address) {
		machines = append(machines, hostOf(address))
	}
	var source, destination string
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil && p.LocalAddr != nil {
		source, destination = hostOf(p.Addr.String()), hostOf(p.LocalAddr.String())
	}
	reserved = append(append(reserved, destination), machines...)

	// A node on a coordinator's machine has that machine's address too.
	var shared []string
	if portmux.FromContext(ctx).Local {
		shared = append([]string{source, machines[0]}, loopbackHosts...)
	}
	return slices.DeleteFunc(slices.Clone(requested), func(host string) bool {
		isIn := func(hosts []string) bool {
			return slices.ContainsFunc(hosts, func(other string) bool { return pki.SameHost(host, other) })
		}
		return !pki.IsHost(host) || (isIn(reserved) && !isIn(shared) && !(isIn(machines) && resolvesTo(ctx, host, source)))
	}), nil
}

// hostOf returns the host of a host:port, or "".
func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

// resolvesTo reports whether host has the given IP address.
func resolvesTo(ctx context.Context, host, ip string) bool {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addresses, _ := net.DefaultResolver.LookupHost(ctx, host) // After an error there are none.
	return slices.ContainsFunc(addresses, func(address string) bool { return pki.SameHost(address, ip) })
}
