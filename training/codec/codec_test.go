package codec

import (
	"math"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/kernel/random"
)

var key = random.Key{Seed: 1, Purpose: random.Round, Stream: 5}

// roundTrip encodes and decodes values.
func roundTrip(t *testing.T, c Codec, values []float32, first uint64) []float32 {
	t.Helper()
	var e Encoded
	e.Encode(c, values, key, first)
	if size := 2*len(e.Halves) + 4*len(e.Scales) + len(e.Steps) + 4*len(e.Indices); size != c.Bytes(len(values)) {
		t.Fatalf("%v: %d values take %d bytes, want %d", c, len(values), size, c.Bytes(len(values)))
	}
	decoded := make([]float32, len(values))
	e.Decode(c, decoded)
	return decoded
}

func TestErrorIsBounded(t *testing.T) {
	values := make([]float32, 1000)
	random.Uniform(values, random.Key{Seed: 2}, 0)
	for c, bound := range map[Codec]float64{
		Float16:  0x1p-12,      // half an ulp below 1
		BFloat16: 0x1p-9,       // likewise
		Int8:     1.0001 / 127, // one quantization level, plus rounding errors
	} {
		for i, got := range roundTrip(t, c, values, 0) {
			if d := math.Abs(float64(got) - float64(values[i])); d > bound {
				t.Errorf("%v: got %v, want about %v", c, got, values[i])
			}
		}
	}
}

func TestInt8IsUnbiased(t *testing.T) {
	sum, n := 0.0, 2000
	for i := range n {
		sum += float64(roundTrip(t, Int8, []float32{0.3, 127}, uint64(2*i))[0]) // The scale is 1, so 0.3 rounds to 0 or 1.
	}
	// The tolerance is four standard errors of a Bernoulli(0.3) mean.
	if mean := sum / float64(n); math.Abs(mean-0.3) > 4*math.Sqrt(0.3*0.7/float64(n)) {
		t.Errorf("mean %v, want 0.3", mean)
	}
}

func TestInt8IsDeterministic(t *testing.T) {
	values := make([]float32, 700)
	random.Uniform(values, random.Key{Seed: 3}, 0)
	if !slices.Equal(roundTrip(t, Int8, values, 9), roundTrip(t, Int8, values, 9)) {
		t.Error("two encodings differ")
	}
	if slices.Equal(roundTrip(t, Int8, values, 9), roundTrip(t, Int8, values, 10)) {
		t.Error("different random numbers produce the same encoding")
	}
}

func TestNonFiniteValuesArePreserved(t *testing.T) {
	for _, x := range []float32{float32(math.NaN()), float32(math.Inf(1)), float32(math.Inf(-1))} {
		for _, c := range []Codec{Float16, BFloat16, Int8} {
			got := float64(roundTrip(t, c, []float32{1, x, 2}, 0)[1])
			if !math.IsNaN(got) && !math.IsInf(got, 0) {
				t.Errorf("%v: got finite %v from %v", c, got, x)
			}
		}
	}
}

func TestExtremeBlocks(t *testing.T) {
	for name, values := range map[string][]float32{
		"none": {}, "zeros": make([]float32, 300), "denormal": {0x1p-149, -0x1p-149},
		"huge": {1e38, -1e38},
	} {
		for i, got := range roundTrip(t, Int8, values, 0) {
			if d := math.Abs(float64(got) - float64(values[i])); d > 1e38/100 {
				t.Errorf("%s: %v became %v", name, values[i], got)
			}
		}
	}
}

func TestParse(t *testing.T) {
	for _, name := range []string{"none", "fp16", "bf16", "int8", "topk"} {
		if c, err := Parse(name); err != nil || c.String() != name {
			t.Errorf("%s: %v, %v", name, c, err)
		}
	}
	if _, err := Parse("int4"); err == nil {
		t.Error("Parse accepted int4")
	}
}

// The sent values plus the residual must equal the sum of all gradients.
func TestTopKResidualConservesGradient(t *testing.T) {
	const n, rounds = 1050, 40
	var sparsifier Sparsifier
	values, residual := make([]float32, n), make([]float32, n)
	sent, total := make([]float64, n), make([]float64, n)
	for round := range uint64(rounds) {
		random.Uniform(values, random.Key{Seed: round}, 0)
		for i, x := range values {
			total[i] += float64(x)
		}
		sparsifier.Sparsify(values, residual)
		count := 0
		smallest := math.Inf(1)
		for i, x := range roundTrip(t, TopK, values, 0) {
			if x != values[i] {
				t.Fatalf("value %d was %v and became %v", i, values[i], x)
			}
			if x != 0 {
				count++
				smallest = min(smallest, math.Abs(float64(x)))
			}
			sent[i] += float64(x)
		}
		if count != 11 {
			t.Errorf("%d of %d values were sent, want 11", count, n)
		}
		for i, x := range residual {
			if math.Abs(float64(x)) > 1.01*smallest { // magnitudes are compared to 8 bits
				t.Errorf("%v was withheld, but the smaller %v was sent", x, smallest)
			}
			if d := sent[i] + float64(x) - total[i]; math.Abs(d) > 1e-4 { // rounding errors of float32 sums below 40
				t.Fatalf("%v of value %d is lost", d, i)
			}
		}
	}
}

func TestSparsifyShortAndEmptyGradients(t *testing.T) {
	var sparsifier Sparsifier
	for _, values := range [][]float32{{}, {0}, {3}, {0, 0, 0}, {1, float32(math.NaN())}} {
		sparsifier.Sparsify(values, make([]float32, len(values)))
		if got := roundTrip(t, TopK, values, 0); len(values) == 2 && got[1] == got[1] {
			t.Error("NaN was held back")
		}
	}
}

func BenchmarkEncodeInt8(b *testing.B) {
	values := make([]float32, 1<<16)
	random.Uniform(values, random.Key{}, 0)
	var e Encoded
	b.SetBytes(4 << 16)
	for b.Loop() {
		e.Encode(Int8, values, key, 0)
	}
}
