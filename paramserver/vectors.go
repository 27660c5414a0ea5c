package paramserver

import (
	"os"

	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/internal/transport/wire"
)

// vectors is worker memory that local servers read and write in place.
type vectors struct{ memory *shm.Memory }

// Vectors allocates zeroed vectors of the given lengths, valid until Close. Pushes from them and pulls into them,
// including rows, are zero-copy with servers on this machine. Such a gradient must not change until Step returns, so it
// cannot be used with Contribute. Vectors must be called before any other method, if at all.
func (c *Client) Vectors(lengths ...int) (result [][]float32) {
	result, c.vectors = newVectors(lengths)
	for _, p := range c.peers {
		p.vectors = c.vectors
	}
	return result
}

// UntrustedVectors is like Vectors, but no server maps this memory, so another user's process may write to it. The memory is
// nil if it cannot be shared.
func (c *Client) UntrustedVectors(lengths ...int) (result [][]float32, _ *shm.Memory) {
	result, c.untrusted = newVectors(lengths)
	if c.untrusted == nil {
		return result, nil
	}
	return result, c.untrusted.memory
}

// newVectors allocates vectors in one segment. shared is nil if the platform has no shared memory.
func newVectors(lengths []int) (result [][]float32, shared *vectors) {
	page := os.Getpagesize() // Each vector starts on a new page, so that it can be mapped alone.
	size := func(length int) int { return (4*length + page - 1) &^ (page - 1) }
	total := 0
	for _, n := range lengths {
		total += size(n)
	}
	var buffer []byte
	if memory, err := shm.New(total); err == nil {
		buffer = memory.Bytes()
		shared = &vectors{memory: memory}
	} else {
		buffer = wire.Bytes(make([]float32, total/4)) // Fall back to private memory, which is copied.
	}
	result = make([][]float32, len(lengths))
	for i, n := range lengths {
		result[i] = wire.Floats(buffer[:4*n])[:n:n]
		buffer = buffer[size(n):]
	}
	return result, shared
}

// SharedMemory returns the memory of the vectors, so that other local processes can map it. It returns nil if they are
// not shared.
func (c *Client) SharedMemory() *shm.Memory {
	if c.vectors == nil {
		return nil
	}
	return c.vectors.memory
}

// Moves returns how often that memory was replaced at the same addresses. Other processes must remap it after each
// move.
func (c *Client) Moves() int { return c.numRemaps }

// remap abandons the shared memory to the servers, one of which may still use it (W3). This process gets new memory
// with the same contents at the same addresses.
func (c *Client) remap() error {
	for _, p := range c.peers {
		if p.memory != nil {
			p.disconnect()
			p.err = nil
		}
	}
	if c.vectors == nil {
		return nil
	}
	c.numRemaps++
	return c.vectors.memory.Renew()
}

func (v *vectors) close() {
	if v != nil {
		_ = v.memory.Close() // The servers have separate mappings.
	}
}
