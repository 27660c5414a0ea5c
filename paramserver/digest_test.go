package paramserver

import (
	"math"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/shard"
)

// A server compares the digests of workers that may run different releases.
func TestScanDoesNotChangeTheDigest(t *testing.T) {
	for _, c := range []struct {
		value     float32
		precision codec.Precision
		flags     uint16
	}{{1, codec.Bits32, training.FlagFinite}, {1, codec.Bits16, 0}, {float32(math.NaN()), codec.Bits32, 0}} {
		gradient := slices.Repeat([]float32{2, 3, c.value}, 3001)
		leaf := shard.Contribution{Name: shard.Name{Subtree: shard.Subtree{Hi: 1}}, Gradient: gradient}
		scan := new(shard.Adder).SumAndScan([]shard.Contribution{leaf}, gradient, 0)
		parts := [][]byte{wire.Bytes(gradient), []byte("other")}
		var h wire.Header
		describePush(&h, scan, c.precision.Of(len(gradient)), parts...)
		if want := digestOf(parts...); h.Digest != want || h.Flags != c.flags {
			t.Errorf("%+v: got the digest %x and the flags %d, want %x", c, h.Digest, h.Flags, want)
		}
	}
}
