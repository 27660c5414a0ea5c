package e2e

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"testing"
)

// portBlockSize is the number of ports in a reserved block, including the first one, which serves as its lock.
const portBlockSize = 16

// portLocks keeps the listeners that reserve port blocks open until the process exits.
var portLocks sync.Map

// reservePorts returns the first of portBlockSize-1 consecutive free loopback ports that no other test will use, even in
// another process. A coordinator must find its ports free when it restarts, so they are below the kernel's ephemeral
// range and below the range from which 'weir dev --port 0' picks.
func reservePorts(t *testing.T) int {
	t.Helper()
	for range 1000 {
		first := 10_000 + portBlockSize*rand.IntN(10_000/portBlockSize)
		lock, err := net.Listen("tcp", loopback(first))
		if err != nil {
			continue
		}
		portLocks.Store(first, lock)
		// A child that another test forked now would keep a probed port bound until it calls exec.
		syscall.ForkLock.RLock()
		for port := first + 1; port < first+portBlockSize && err == nil; port++ {
			var listener net.Listener
			if listener, err = net.Listen("tcp", loopback(port)); err == nil {
				listener.Close()
			}
		}
		syscall.ForkLock.RUnlock()
		if err == nil {
			return first + 1
		}
	}
	t.Fatal("no free ports")
	return 0
}

// freePorts returns the addresses of n consecutive reserved ports. n must be less than portBlockSize.
func freePorts(t *testing.T, n int) (addresses []string) {
	t.Helper()
	first := reservePorts(t)
	for i := range n {
		addresses = append(addresses, loopback(first+i))
	}
	return addresses
}

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
