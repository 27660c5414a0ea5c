package kernel

import (
	"math/rand/v2"
	"os"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// floatsBeforeGuardPage returns a slice of n values directly before a guard page, so that an over-read faults.
func floatsBeforeGuardPage(t *testing.T, n int) []float32 {
	t.Helper()
	page := os.Getpagesize()
	memory, err := unix.Mmap(-1, 0, 3*page, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Munmap(memory); err != nil {
			t.Error(err)
		}
	})
	if err := unix.Mprotect(memory[2*page:], unix.PROT_NONE); err != nil {
		t.Fatal(err)
	}
	return unsafe.Slice((*float32)(unsafe.Pointer(&memory[2*page-4*n])), n)
}

func TestNoReadPastEndOfSlice(t *testing.T) {
	const maxLen = 70
	x, y, z := floatsBeforeGuardPage(t, maxLen), floatsBeforeGuardPage(t, maxLen), floatsBeforeGuardPage(t, maxLen)
	for _, isa := range append(vectorISAs(), "portable") {
		useISA(t, isa)
		for _, op := range operations {
			for n := 1; n <= maxLen; n++ {
				op.run(x[maxLen-n:], y[maxLen-n:], z[maxLen-n:])
			}
		}
		for seed := range uint64(200) {
			rng := rand.New(rand.NewPCG(seed, 3))
			g := newGemmCase(rng, 1+rng.IntN(20), 1+rng.IntN(40), 1+rng.IntN(20), seed&1 != 0, seed&2 != 0, normalFloat)
			for _, matrix := range []*[]float32{&g.a, &g.b, &g.c} {
				guarded := floatsBeforeGuardPage(t, len(*matrix))
				copy(guarded, *matrix)
				*matrix = guarded
			}
			Gemm(g.transA, g.transB, g.m, g.n, g.k, g.a, g.lda, g.b, g.ldb, g.c, g.ldc)
		}
	}
}
