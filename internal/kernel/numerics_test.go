package kernel

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"math"
	"math/rand/v2"
	"testing"
)

// TestNumericsGoldenDigests fails if any result bit has changed since the numerics class was named. Runs started before
// such a change could not resume, so rename [Numerics] whenever you update the digests.
func TestNumericsGoldenDigests(t *testing.T) {
	const name = "f32-fma-v1"
	want := map[string]string{
		"AddRow":              "12bf5dd7c9c3372e",
		"SumRows":             "f048a664e9073f3d",
		"Axpy":                "43e4e39c578c825d",
		"Add":                 "f10769327f2062a8",
		"Copy":                "b68045e6b6fd23e8",
		"AddTwo":              "82f7b4463ef91b58",
		"AddFour":             "5983afdd83c47cf3",
		"Scale":               "7a77739620554da6",
		"Dot":                 "d43ec0826497fb0b",
		"Sum":                 "0a8155a64251753f",
		"Finite":              "62b93d7fa20e6888",
		"Exp":                 "b472d64b7a1ab5ec",
		"Log":                 "da66946a9fb09e03",
		"Tanh":                "c5d3452ec324f48f",
		"Sigmoid":             "d315ff95b8c3a5e5",
		"Erf":                 "2558bbc2d284cb05",
		"Sqrt":                "0dc24edfc90c5e2e",
		"MultiplyAddRows":     "b52a1a0fc721e4d0",
		"Exp in place":        "c649939cbf43e7d2",
		"Relu":                "6eaa530ab871356e",
		"ReluGrad":            "2ef25bd996b3493e",
		"ReluGrad in place":   "988d2ab18b2107f0",
		"TanhGrad":            "e2d42657aae727fa",
		"SigmoidGrad":         "3c8aac1da3529cc4",
		"SGD":                 "e5ab886af2db8492",
		"Momentum":            "2e0ba6fd464af97c",
		"Adagrad":             "71cb80babea48748",
		"Adam":                "68f576f3d4a224ce",
		"FTRL":                "16d30ed88a740a24",
		"FTRL from the start": "2c08b5628ae53e66",
		"IncrementalFTRL":     "e34b5276fc83d6f0",
		"Softmax":             "a35e1495f9edc05e",
		"SoftmaxCrossEntropy": "e1f96869f7c14697",
		"Gemm":                "6f18db272240221d",
	}
	if Numerics != name {
		t.Errorf("the digests are for %s, but Numerics is %s", name, Numerics)
	}
	for _, isa := range append(vectorISAs(), "portable") {
		useISA(t, isa)
		check := func(function string, results ...[]float32) {
			t.Helper()
			if got := digest(results); got != want[function] {
				t.Errorf("%s: digest of %q = %q, want %q", isa, function, got, want[function])
			}
		}
		for _, op := range operations {
			rng := rand.New(rand.NewPCG(11, 12))
			x, y, z := fill(rng, 300, normalFloat), fill(rng, 300, normalFloat), fill(rng, 300, normalFloat)
			result := op.run(x, y, z)
			check(op.name, []float32{result}, x, y, z)
		}
		rng := rand.New(rand.NewPCG(13, 14))
		check("Gemm",
			newGemmCase(rng, 33, 41, 70, false, false, normalFloat).run(),
			newGemmCase(rng, 33, 41, 70, true, true, normalFloat).run())
	}
}

// digest returns a prefix of the SHA-256 of the values' bits, with NaNs canonicalized.
func digest(vectors [][]float32) string {
	hash := sha256.New()
	for _, x := range vectors {
		for _, v := range x {
			if v != v {
				v = float32(math.NaN())
			}
			hash.Write(binary.LittleEndian.AppendUint32(nil, math.Float32bits(v)))
		}
	}
	return hex.EncodeToString(hash.Sum(nil)[:8])
}
