package raw_test

import (
	"math"
	"testing"

	"github.com/weir-ml/weir/internal/kernel/raw"
)

func TestBytesAndFloatsShareMemory(t *testing.T) {
	b := raw.Bytes([]float32{1, -2})
	if len(b) != 8 || b[3] != 0x3f || b[7] != 0xc0 {
		t.Fatalf("%x", b)
	}
	b[7] = 0x40
	if f := raw.Floats(b); len(f) != 2 || f[1] != 2 || math.Signbit(float64(f[1])) {
		t.Errorf("%v", f)
	}
	if !raw.AreAligned(b, 4) || raw.AreAligned(b[1:], 4) {
		t.Error("AreAligned is wrong for an aligned or a misaligned slice")
	}
	if raw.Floats(nil) != nil {
		t.Error("Floats(nil) is not nil")
	}
}
