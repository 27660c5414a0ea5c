package paramserver

import (
	"bytes"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/shard"
)

// A relay resolves a shortcut, and gives its workers the whole values under the same header.
func TestResolvedResponseCanBePassedOn(t *testing.T) {
	const n = 64
	format, want := codec.Bits8.Of(n), slices.Repeat([]float32{1}, n)
	change := make([]byte, format.Bytes(0, n))
	format.Encode(change, want, 0)
	h := wire.Header{Type: training.FramePublished, Flags: training.FlagRounded | training.FlagFreeze, Hi: n, Digest: shard.Checksum(want)}
	for _, payload := range [][]byte{change, wire.Bytes(want)} { // from the server, then from the relay
		var link bytes.Buffer
		w, p := transport.NewWriter(&link), &peer{r: transport.NewReader(&link)}
		w.Frame(&h, payload)
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		if err := p.r.Next(&h); err != nil {
			t.Fatal(err)
		}
		values := make([]float32, n)
		if err := p.readDense(&h, format, values, values, 0); err != nil || !slices.Equal(values, want) || h.Flags != training.FlagFreeze {
			t.Fatalf("got %v under %+v: %v", values, h, err)
		}
	}
}
