package kernel

import (
	"bytes"
	"testing"
)

func TestPrefetchChangesNothing(t *testing.T) {
	memory := bytes.Repeat([]byte{1, 2, 3}, 100)
	before := bytes.Clone(memory)
	for _, ask := range []func([]*byte, int){Prefetch, prefetchPortable} {
		ask(nil, 8)
		ask([]*byte{&memory[0], &memory[63], &memory[100]}, 200)
	}
	if !bytes.Equal(memory, before) {
		t.Errorf("the memory is %v", memory)
	}
}
