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

// Door answers each connection with a number. Whoever reads it there has reached this machine and no other.
type Door struct {
	// Number is what it says.
	Number    uint64
	listeners []net.Listener
	serving   sync.WaitGroup
}

// doorTime is how long a visitor may take.
const doorTime = 1500 * time.Millisecond

// OpenDoor answers at these listeners until Close, which closes them.
func OpenDoor(listeners ...net.Listener) *Door {
	d := &Door{Number: rand.Uint64() | 1, listeners: listeners} // none is 0, which stands for nothing
	for _, listener := range listeners {
		d.serving.Go(func() {
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				// A line so short is sent without waiting.
				_ = conn.SetDeadline(time.Now().Add(doorTime))
				_, _ = fmt.Fprintf(conn, "%016x\n", d.Number)
				_ = conn.Close()
			}
		})
	}
	return d
}

// Ports returns where it answers.
func (d *Door) Ports() []uint32 {
	ports := make([]uint32, len(d.listeners))
	for i, listener := range d.listeners {
		ports[i] = uint32(listener.Addr().(*net.TCPAddr).Port)
	}
	return ports
}

// Close ends it.
func (d *Door) Close() {
	for _, listener := range d.listeners {
		_ = listener.Close()
	}
	d.serving.Wait()
}

// Knock reads the number at host:port.
func Knock(ctx context.Context, dial func(ctx context.Context, address string) (net.Conn, error), address string) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, doorTime)
	defer cancel()
	conn, err := dial(ctx, address)
	if err != nil {
		return 0, reasonOf(err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(doorTime)); err != nil {
		return 0, err
	}
	line, err := io.ReadAll(io.LimitReader(conn, 17))
	if err != nil {
		return 0, reasonOf(err)
	}
	number, err := strconv.ParseUint(strings.TrimSuffix(string(line), "\n"), 16, 64)
	if err != nil {
		return 0, errors.New("a different service is listening at that address")
	}
	return number, nil
}

// reasonOf says in the words of people who set up firewalls why there is no connection.
func reasonOf(err error) error {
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
