package paramserver

import (
	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/internal/transport/wire"
)

// vectors is memory of a worker that servers on its machine read and write in place.
type vectors struct{ memory *shm.Memory }

// Vectors returns room for vectors of some lengths, all 0, which is valid until Close. What is pushed from there or pulled to there, rows
// too, is not copied on its way to servers on this machine. Such a gradient must stay as it is until Step has returned; Contribute is not for
// it. Vectors is called before anything else, if at all.
func (c *Client) Vectors(lengths ...int) [][]float32 {
	const page = 4096 // no two vectors share one
	size := func(length int) int { return (4*length + page - 1) &^ (page - 1) }
	total := 0
	for _, n := range lengths {
		total += size(n)
	}
	var room []byte
	if memory, err := shm.New(total); err == nil {
		room = memory.Bytes()
		c.vectors = &vectors{memory: memory}
		for _, p := range c.peers {
			p.vectors = c.vectors
		}
	} else {
		room = wire.Bytes(make([]float32, total/4)) // Then it is copied.
	}
	made := make([][]float32, len(lengths))
	for i, n := range lengths {
		made[i] = wire.Floats(room[:4*n])[:n:n]
		room = room[size(n):]
	}
	return made
}

// SharedMemory is where the vectors lie, for other processes of this machine that compute with them; nil if none can see them.
func (c *Client) SharedMemory() *shm.Memory {
	if c.vectors == nil {
		return nil
	}
	return c.vectors.memory
}

// Moves is how often that memory was replaced, at the same addresses: other processes have to map it again.
func (c *Client) Moves() int { return c.moves }

// move leaves all shared memory to the servers that have it, one of which may still use it (W3). What is in it stays where this process sees it.
func (c *Client) move() error {
	for _, p := range c.peers {
		if p.memory != nil {
			p.disconnect()
			p.err = nil
		}
	}
	if c.vectors == nil {
		return nil
	}
	c.moves++
	return c.vectors.memory.Renew()
}

func (v *vectors) close() {
	if v != nil {
		_ = v.memory.Close() // Servers have mappings of their own.
	}
}
