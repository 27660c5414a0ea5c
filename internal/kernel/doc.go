// Package kernel holds every float32 loop whose result can reach a parameter, a metric or a digest.
//
// Training must be bit-for-bit reproducible on every machine, so each function is specified down to the rounding of
// each operation, and all implementations (portable Go, AVX2, AVX-512, NEON) follow that specification. The portable
// loops in portable.go, math.go and gemm.go are the reference implementation; start there.
//
// All implementations follow these rules:
//   - A product that feeds a sum is one fused multiply-add, rounded once ([math.FMA] on float64 would round twice).
//   - Each output of [Gemm] is one chain of fused multiply-adds over ascending k, starting from the value in C.
//   - [Dot] and [Sum] use 32 virtual lanes: element i belongs to lane i mod 32, the last block is padded with +0, and
//     the lanes are reduced by halving (16 onto 16, 8 onto 8, …). The register width does not affect the result.
//   - [Exp], [Log], [Tanh] and [Sigmoid] use custom polynomials, because the standard library's results vary by
//     architecture.
//   - A shortcut may fuse loops or skip terms only if that changes no bit, not even the sign of a zero. A function
//     that returns ok has no portable version, and its caller falls back to the functions that define it.
//   - Denormals are not flushed to zero. NaNs propagate, but their sign and payload are unspecified.
//
// Slice arguments must have equal lengths and be either identical or disjoint. A length mismatch is a programming error
// and panics. All functions are safe for concurrent use, and none starts a goroutine. Assembly cannot be preempted,
// even by the garbage collector, and a call takes about half a millisecond per million elements, so callers should
// split longer vectors into chunks.
package kernel

// Numerics is the numerics class: the name of the arithmetic specification that this package implements. Runs record
// it, and all processes of a training job must have the same class. Any change to a result bit requires a new name.
const Numerics = "f32-fma-v1"
