package cli

import (
	"slices"
	"testing"
)

func TestCoordinatorsAreLearnedOverLoopback(t *testing.T) {
	local := []string{"127.0.0.1:7070", "127.0.0.1:7080", "127.0.0.1:7090"}
	for _, c := range []struct{ known, members, want []string }{
		{local[:1], local, local},
		{local, local, local},
		{[]string{"localhost:1", "localhost:2"}, []string{"10.0.0.1:7070"}, []string{"localhost:1", "localhost:2", "10.0.0.1:7070"}},
	} {
		if got := addressesOf(clusterContext{Addresses: c.known}, clusterAt(c.members...)); !slices.Equal(got, c.want) {
			t.Errorf("from %v: %v, want %v", c.known, got, c.want)
		}
	}
}
