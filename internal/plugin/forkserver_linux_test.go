package plugin

import "testing"

// Without a fork server, workers get an empty address and start their programs directly.
func TestNilForkServerHasNoAddress(t *testing.T) {
	var server *ForkServer
	if address, pid := server.Address(), server.PID(); address != "" || pid != 0 {
		t.Errorf("got address %q and PID %d, want none", address, pid)
	}
}
