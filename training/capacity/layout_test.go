package capacity

import (
	"math"
	"strings"
	"testing"
)

func TestExchange(t *testing.T) {
	nodes := func(names string) []string { return strings.Split(names, "") }
	for name, c := range map[string]struct {
		change       func(*Layout)
		link, serial float64 // in multiples of the model's size
		roundTrips   int
	}{
		"as a ring all-reduce":          {func(*Layout) {}, 1.5, 1.5, 1},
		"two copies by default":         {func(l *Layout) { l.Copies = 0 }, 1.5, 1.5, 2},
		"copies and clipping":           {func(l *Layout) { l.Copies, l.NeedsNorm = 2, true }, 1.5, 1.5, 3},
		"a codec leaves pulls":          {func(l *Layout) { l.CodecRatio = 0.5 }, 1.125, 1.125, 1},
		"16 bits keep the local sums":   {func(l *Layout) { l.Replicas, l.TransferRatio = 16, 0.5 }, 0.75, 0.75, 1},
		"local sums":                    {func(l *Layout) { l.Replicas, l.Workers = 8, nodes("aabbccdd") }, 1.5, 1.5, 1},
		"no local aggregation":          {func(l *Layout) { l.Replicas, l.Workers, l.Aggregates = 8, nodes("aabbccdd"), false }, 3, 3, 1},
		"a codec costs the local sums":  {func(l *Layout) { l.Replicas, l.CodecRatio = 16, 0.5 }, 2.25, 2.25, 1},
		"many large pushes need grants": {func(l *Layout) { l.Replicas, l.CodecRatio, l.ModelBytes = 16, 0.5, 8<<20 }, 2.25, 2.25, 5},
		"one server":                    {func(l *Layout) { l.Servers, l.Copies = nodes("a"), 0 }, 3, 3, 1},
		"one server with clipping":      {func(l *Layout) { l.Servers, l.NeedsNorm = nodes("a"), true }, 3, 6, 1},
		"one machine":                   {func(l *Layout) { l.Workers, l.Servers, l.Copies = nodes("aaaa"), nodes("aa"), 2 }, 0, 0, 0},
	} {
		l := Layout{Workers: nodes("abcd"), Servers: nodes("abcd"), Replicas: 4, Partitions: 8, Copies: 1, ModelBytes: 1024, Aggregates: true, Overlaps: true}
		c.change(&l)
		e := l.Exchange()
		if math.Abs(e.LinkBytes/l.ModelBytes-c.link) > 1e-9 || math.Abs(e.SerialBytes/l.ModelBytes-c.serial) > 1e-9 || e.RoundTrips() != c.roundTrips {
			t.Errorf("%s: got %+v for %v bytes, want %v and %v times that, and %d round trips", name, e, l.ModelBytes, c.link, c.serial, c.roundTrips)
		}
	}
}
