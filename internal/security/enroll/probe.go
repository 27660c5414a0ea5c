package enroll

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// ProbeServer writes a random nonce to every connection. A peer that reads the nonce has proof that an address leads to
// this machine.
type ProbeServer struct {
	// Nonce is the value written to each connection.
	Nonce     uint64
	listeners []net.Listener
	wg        sync.WaitGroup
}

// probeTimeout limits each phase of a connectivity probe.
const probeTimeout = 1500 * time.Millisecond

// StartProbeServer serves on the listeners until Close is called.
func StartProbeServer(listeners ...net.Listener) *ProbeServer {
	s := &ProbeServer{Nonce: rand.Uint64() | 1, listeners: listeners} // nonzero, because 0 means no nonce
	for _, listener := range listeners {
		s.wg.Go(func() {
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				// A write this short does not block.
				_ = conn.SetDeadline(time.Now().Add(probeTimeout))
				_, _ = fmt.Fprintf(conn, "%016x\n", s.Nonce)
				_ = conn.Close()
			}
		})
	}
	return s
}

// Ports returns the ports that the server listens on.
func (d *ProbeServer) Ports() []uint32 {
	ports := make([]uint32, len(d.listeners))
	for i, listener := range d.listeners {
		ports[i] = uint32(listener.Addr().(*net.TCPAddr).Port)
	}
	return ports
}

// Close closes the listeners and waits for the server to stop.
func (d *ProbeServer) Close() {
	for _, listener := range d.listeners {
		_ = listener.Close()
	}
	d.wg.Wait()
}

// Probe connects to the ProbeServer at address (host:port) and returns its nonce.
func Probe(ctx context.Context, dial func(ctx context.Context, address string) (net.Conn, error), address string) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := dial(ctx, address)
	if err != nil {
		return 0, explainDialError(err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(probeTimeout)); err != nil {
		return 0, err
	}
	line, err := io.ReadAll(io.LimitReader(conn, 17))
	if err != nil {
		return 0, explainDialError(err)
	}
	nonce, err := strconv.ParseUint(strings.TrimSuffix(string(line), "\n"), 16, 64)
	if err != nil {
		return 0, errors.New("a different service is listening at that address")
	}
	return nonce, nil
}

// explainDialError rewords a connection error for an administrator who is debugging a firewall.
func explainDialError(err error) error {
	var timeout interface{ Timeout() bool }
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return errors.New("the connection was refused")
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return errors.New("no route to host")
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &timeout) && timeout.Timeout():
		return errors.New("the connection timed out; a firewall may be blocking it")
	}
	return err
}
