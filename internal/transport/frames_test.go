package transport

import (
	"bytes"
	"errors"
	"io"
	"math"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/weir-ml/weir/internal/transport/wire"
)

func exampleHeader() wire.Header {
	return wire.Header{
		Type: 3, Flags: 1, Request: 1 << 40, Fence: wire.Fence{Incarnation: 2, Index: 1 << 50}, Lineage: 7, Version: 72, Partition: 5,
		Lo: 2, Hi: 4, Records: 64, Loss: math.Pi, Digest: 1 << 63,
	}
}

// encodeFrames encodes a frame for each payload.
func encodeFrames(tb testing.TB, payloads ...[]byte) []byte {
	tb.Helper()
	var b bytes.Buffer
	w := NewWriter(&b)
	for _, payload := range payloads {
		h := exampleHeader()
		w.Frame(&h, payload)
	}
	if err := w.Flush(); err != nil {
		tb.Fatal(err)
	}
	return b.Bytes()
}

func TestFramesRoundTrip(t *testing.T) {
	payloads := [][]byte{nil, []byte("small"), bytes.Repeat([]byte{1, 2, 3}, CopyBytes), []byte("after a large one"), make([]byte, 2*readBufferBytes+1)}
	encoded := encodeFrames(t, payloads...)
	for name, source := range map[string]io.Reader{
		"whole": bytes.NewReader(encoded), "byte by byte": iotest.OneByteReader(bytes.NewReader(encoded)),
	} {
		r := NewReader(source)
		for i, want := range payloads {
			var h wire.Header
			if err := r.Next(&h); err != nil {
				t.Fatalf("%s: frame %d: %v", name, i, err)
			}
			got := make([]byte, h.PayloadBytes)
			if err := r.Payload(got); err != nil {
				t.Fatalf("%s: frame %d: %v", name, i, err)
			}
			h.PayloadBytes = 0
			if h != exampleHeader() || !bytes.Equal(got, want) {
				t.Errorf("%s: frame %d came back as %+v with %d bytes", name, i, h, len(got))
			}
		}
		if err := r.Next(new(wire.Header)); err != io.EOF {
			t.Errorf("%s: after the last frame: %v", name, err)
		}
	}
}

func TestPartsAreOnePayload(t *testing.T) {
	large := bytes.Repeat([]byte{7}, 2*CopyBytes)
	var b bytes.Buffer
	w := NewWriter(&b)
	small := []byte("small")
	w.Frame(new(wire.Header), small, nil, large, small)
	clear(small) // Frame has copied it.
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	r := NewReader(&b)
	var h wire.Header
	if err := r.Next(&h); err != nil {
		t.Fatal(err)
	}
	first, rest := make([]byte, 3), make([]byte, h.PayloadBytes-3)
	if err := errors.Join(r.Part(first), r.Part(rest)); err != nil {
		t.Fatal(err)
	}
	if got, want := append(first, rest...), slices.Concat([]byte("small"), large, []byte("small")); !bytes.Equal(got, want) {
		t.Errorf("%d bytes came back, want %d", len(got), len(want))
	}
}

func TestDiscardSkipsToNextFrame(t *testing.T) {
	r := NewReader(bytes.NewReader(encodeFrames(t, make([]byte, 100_000), []byte("next"))))
	var h wire.Header
	if err := r.Next(&h); err != nil {
		t.Fatal(err)
	}
	if err := r.Discard(); err != nil {
		t.Fatal(err)
	}
	if err := r.Next(&h); err != nil || h.PayloadBytes != 4 {
		t.Errorf("next frame: %+v, %v", h, err)
	}
}

// TestHeaderBitFlipsAreDetected flips each bit of a header in turn.
func TestHeaderBitFlipsAreDetected(t *testing.T) {
	encoded := encodeFrames(t, nil)
	for bit := range 8 * len(encoded) {
		changed := slices.Clone(encoded)
		changed[bit/8] ^= 1 << (bit % 8)
		r := NewReader(bytes.NewReader(changed))
		var h wire.Header
		if err := r.Next(&h); !errors.Is(err, wire.ErrCorrupt) {
			t.Fatalf("bit %d: %v", bit, err)
		}
	}
}

func TestTruncatedFrameIsUnexpectedEOF(t *testing.T) {
	encoded := encodeFrames(t, []byte("payload"))
	for end := 1; end < len(encoded); end++ {
		r := NewReader(bytes.NewReader(encoded[:end]))
		var h wire.Header
		err := r.Next(&h)
		if err == nil {
			err = r.Payload(make([]byte, h.PayloadBytes))
		}
		if err != io.ErrUnexpectedEOF {
			t.Fatalf("%d bytes: %v", end, err)
		}
	}
}

// FuzzReader checks that arbitrary input causes no panic or outsized allocation, and that accepted frames re-encode
// identically.
func FuzzReader(f *testing.F) {
	f.Add([]byte{})
	f.Add(encodeFrames(f, nil))
	f.Add(encodeFrames(f, []byte("one"), []byte("two")))
	f.Add(encodeFrames(f, make([]byte, 1000))[:500])
	f.Fuzz(func(t *testing.T, data []byte) {
		r := NewReader(bytes.NewReader(data))
		var reencoded bytes.Buffer
		w := NewWriter(&reencoded)
		for {
			var h wire.Header
			if r.Next(&h) != nil || int(h.PayloadBytes) > len(data) {
				break
			}
			payload := make([]byte, h.PayloadBytes)
			if r.Payload(payload) != nil {
				break
			}
			w.Frame(&h, payload)
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		if !bytes.HasPrefix(data, reencoded.Bytes()) {
			t.Errorf("% x was read and written as % x", data, reencoded.Bytes())
		}
	})
}
