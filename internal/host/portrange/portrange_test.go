package portrange_test

import (
	"net"
	"syscall"
	"testing"

	"github.com/weir-ml/weir/internal/host/portrange"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]portrange.Range{"20000-20999": {20000, 20999}, "8000": {8000, 8000}, "": {}, "0": {}} {
		if got, err := portrange.Parse(text); err != nil || got != want {
			t.Errorf("Parse(%q) = %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"20999-20000", "a-b", "1-70000", "-5", "0-0", "8000-"} {
		if got, err := portrange.Parse(text); err == nil {
			t.Errorf("Parse(%q) = %v, want an error", text, got)
		}
	}
}

func TestListenUsesEveryPortInRange(t *testing.T) {
	taken := make(map[string]bool)
	listen := func(address string) (net.Listener, error) {
		if taken[address] {
			return nil, syscall.EADDRINUSE
		}
		taken[address] = true
		return nil, nil
	}
	r := portrange.Range{First: 7, Last: 10}
	for range 4 {
		if _, err := r.Listen("h", listen); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := r.Listen("h", listen); err == nil || len(taken) != 4 || !taken["h:7"] || !taken["h:10"] {
		t.Errorf("used ports %v, then got error %v", taken, err)
	}
}
