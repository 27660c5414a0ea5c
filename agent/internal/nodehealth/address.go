package nodehealth

import (
	"errors"
	"fmt"
	"net"
	"syscall"
)

// Address returns a probe that fails if the machine has lost the IP address at which its tasks listen. A name always passes,
// because it may follow the machine.
func Address(host string) func(recovering bool) error {
	ip := net.ParseIP(host)
	return func(bool) error {
		if ip == nil {
			return nil
		}
		socket, err := net.ListenUDP("udp", &net.UDPAddr{IP: ip})
		if errors.Is(err, syscall.EADDRNOTAVAIL) {
			return fmt.Errorf("this machine no longer has the address %s; restart its agent, with the new --host if it has that flag", host)
		}
		if err == nil {
			_ = socket.Close() // never used
		}
		return nil
	}
}
