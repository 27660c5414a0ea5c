package kernel

import (
	"bytes"
	"testing"
)

func TestPrefetchDoesNotModifyMemory(t *testing.T) {
	memory := bytes.Repeat([]byte{1, 2, 3}, 100)
	before := bytes.Clone(memory)
	for _, prefetchFunc := range []func([]*byte, int){Prefetch, prefetchPortable} {
		prefetchFunc(nil, 8)
		prefetchFunc([]*byte{&memory[0], &memory[63], &memory[100]}, 200)
	}
	if !bytes.Equal(memory, before) {
		t.Errorf("memory changed to %v", memory)
	}
}
