package paramserver

import (
	"context"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// A worker waits a second for each reclaimBytes of its vectors before it copies them instead (W3). Small vectors are
	// thus copied at once.
	reclaimBytes    = 64 << 20
	maxReclaimTime  = 5 * time.Second
	reclaimInterval = 2 * time.Millisecond
)

// vectors is worker memory that local servers read and write in place.
type vectors struct {
	memory *shm.Memory

	mu sync.Mutex // guards retired
	// retired has the message buffers of closed connections. A server maps such a buffer for as long as it can access the
	// vectors. The vectors themselves cannot show that, because the worker and its programs map them too.
	retired []*shm.Memory
}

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

// remap takes the shared memory from the servers, one of which may still use it (W3). Unless all of them unmap it in time,
// this process gets new memory with the same contents at the same addresses.
func (c *Client) remap() error {
	for _, p := range c.peers {
		if p.memory != nil {
			p.disconnect()
			p.err = nil
		}
	}
	if c.vectors == nil || c.vectors.reclaim(c.ctx) {
		return nil
	}
	c.vectors.closeRetired()
	c.numRemaps++
	return c.vectors.memory.Renew()
}

// reclaimTime returns how long it is worth waiting for the servers. v may be nil.
func (v *vectors) reclaimTime() time.Duration {
	if v == nil {
		return 0
	}
	return min(time.Duration(len(v.memory.Bytes())/reclaimBytes)*time.Second, maxReclaimTime)
}

// retire disposes of the message buffer of a closed connection. Either may be nil.
func (v *vectors) retire(buffer *shm.Memory) {
	if buffer == nil || v.reclaimTime() == 0 {
		_ = buffer.Close() // The server has a separate mapping and may still write to it.
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.retired = append(v.retired, buffer)
}

// reclaim reports whether the servers of all closed connections have unmapped the vectors within reclaimTime.
func (v *vectors) reclaim(ctx context.Context) bool {
	for deadline := time.Now().Add(v.reclaimTime()); time.Now().Before(deadline); {
		if v.revokeRetired() == 0 {
			return true
		}
		if !wait.Sleep(ctx, reclaimInterval) { // The kernel has no notification.
			break
		}
	}
	return false
}

// revokeRetired frees the retired buffers that no server maps, and returns how many remain. v may be nil.
func (v *vectors) revokeRetired() int {
	if v == nil {
		return 0
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.retired = slices.DeleteFunc(v.retired, func(buffer *shm.Memory) bool {
		isRevoked := buffer.Revoke()
		if isRevoked {
			_ = buffer.Close() // The contents are disposable.
		}
		return isRevoked
	})
	return len(v.retired)
}

// closeRetired stops tracking the servers that still map the current memory.
func (v *vectors) closeRetired() {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, buffer := range v.retired {
		_ = buffer.Close() // The contents are disposable.
	}
	v.retired = nil
}

func (v *vectors) close() {
	if v != nil {
		v.closeRetired()
		_ = v.memory.Close() // The servers have separate mappings.
	}
}
