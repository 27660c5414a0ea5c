// Package portrange allocates TCP ports from a range, so that a firewall needs to open only that range.
package portrange

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"syscall"
)

// Range is an inclusive range of TCP ports. The zero value means any free port.
type Range struct{ First, Last int }

// Parse parses "FIRST-LAST" or a single port. An empty string or "0" yields the zero Range.
func Parse(text string) (Range, error) {
	if text == "" || text == "0" {
		return Range{}, nil
	}
	first, last, isRange := strings.Cut(text, "-")
	if !isRange {
		last = first
	}
	var r Range
	var err, err2 error
	r.First, err = strconv.Atoi(strings.TrimSpace(first))
	r.Last, err2 = strconv.Atoi(strings.TrimSpace(last))
	if err != nil || err2 != nil || r == (Range{}) || r.Validate() != nil {
		return Range{}, fmt.Errorf("%q is not a port range; write a range such as 20000-20999", text)
	}
	return r, nil
}

func (r Range) String() string {
	switch {
	case r == Range{}:
		return "0"
	case r.First == r.Last:
		return strconv.Itoa(r.First)
	}
	return fmt.Sprintf("%d-%d", r.First, r.Last)
}

// Validate returns an error if the range is invalid.
func (r Range) Validate() error {
	if r != (Range{}) && (r.First < 1 || r.Last > 65535 || r.First > r.Last) {
		return fmt.Errorf("invalid port range %d-%d: ports must be between 1 and 65535, with the lower port first", r.First, r.Last)
	}
	return nil
}

// Listen calls listen with successive ports on host until one is free. It starts at a random port, so that processes
// that share a range rarely collide.
func (r Range) Listen(host string, listen func(address string) (net.Listener, error)) (net.Listener, error) {
	count := r.Last - r.First + 1
	for i, start := 0, rand.IntN(count); ; i++ {
		port := 0
		if r != (Range{}) {
			port = r.First + (start+i)%count
		}
		listener, err := listen(net.JoinHostPort(host, strconv.Itoa(port)))
		if !errors.Is(err, syscall.EADDRINUSE) {
			return listener, err
		}
		if i+1 >= count {
			return nil, fmt.Errorf("all ports in %s are in use: %w", r, err)
		}
	}
}

// ListenTCP is net.Listen for TCP.
func ListenTCP(address string) (net.Listener, error) { return net.Listen("tcp", address) }
