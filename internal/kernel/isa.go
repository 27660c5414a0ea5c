package kernel

import (
	"fmt"
	"strings"
	"sync/atomic"
)

// instructionSet is an instruction set level, and an index into isaNames. Each architecture defines its own levels above
// portable, and each level includes the previous ones.
type instructionSet int32

const portable instructionSet = 0

// activeISA is the instruction set in use. It defaults to the best one that the CPU supports.
var activeISA = func() *atomic.Int32 {
	var c atomic.Int32
	c.Store(int32(bestISA()))
	return &c
}()

// ISA returns the instruction set in use: "avx512", "avx2", "neon" or "portable". Results do not depend on it.
func ISA() string { return isaNames[activeISA.Load()] }

// SetISA selects the instruction set. It fails if the CPU or the build does not support it.
func SetISA(name string) error {
	available := isaNames[:bestISA()+1]
	for c, known := range available {
		if name == known {
			activeISA.Store(int32(c))
			return nil
		}
	}
	return fmt.Errorf("kernel: class %q is not supported on this CPU (available: %s)", name, strings.Join(available, ", "))
}
