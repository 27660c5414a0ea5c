package nodehealth

import "testing"

// The probe only binds a socket, so nothing is sent to these addresses.
func TestOnlyALostAddressFails(t *testing.T) {
	for host, want := range map[string]bool{"127.0.0.1": true, "node.invalid": true, "192.0.2.1": false} {
		if err := Address(host)(false); (err == nil) != want {
			t.Errorf("%s: %v", host, err)
		}
	}
}
