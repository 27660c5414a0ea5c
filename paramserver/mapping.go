package paramserver

import (
	"sync/atomic"

	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/shm"
)

// sharedMapping is the server's reference-counted mapping of a local worker's shared memory. Partitions may retain
// gradients in it after the connection, and even the worker, is gone.
type sharedMapping struct {
	shared   transport.Shared
	memories []*shm.Memory
	refs     atomic.Int64 // one for the connection, and one per retained gradient
	release  func()       // unref, bound once to avoid allocations
}

// newSharedMapping takes the memory that was passed with the hello. It returns nil if there was none.
func newSharedMapping(r *shm.Receiver) (*sharedMapping, error) {
	memories, err := r.Take()
	if err != nil || len(memories) == 0 {
		return nil, err
	}
	l := &sharedMapping{memories: memories, shared: transport.Shared{Scratch: memories[0].Bytes()}}
	if len(memories) > 1 {
		l.shared.Vectors = memories[1].Bytes()
	}
	l.refs.Store(1)
	l.release = l.unref
	return l, nil
}

// ref keeps the memory mapped until the returned function is called.
func (l *sharedMapping) ref() (release func()) {
	l.refs.Add(1)
	return l.release
}

func (l *sharedMapping) unref() {
	if l.refs.Add(-1) > 0 {
		return
	}
	for _, m := range l.memories {
		_ = m.Close() // The contents are disposable.
	}
}
