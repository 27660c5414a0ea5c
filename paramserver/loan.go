package paramserver

import (
	"sync/atomic"

	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/shm"
)

// loan is memory that a worker on this machine shares, as its server sees it. Gradients that lie there may be needed after the
// connection has ended, and even after the worker: so the memory stays until nobody uses it.
type loan struct {
	shared   transport.Shared
	memories []*shm.Memory
	uses     atomic.Int64 // the connection, and every gradient that is kept
	giveBack func()       // end, made once
}

// newLoan takes the memory that came with the first bytes of a connection. It returns nil if there was none.
func newLoan(r *shm.Receiver) (*loan, error) {
	memories, err := r.Take()
	if err != nil || len(memories) == 0 {
		return nil, err
	}
	l := &loan{memories: memories, shared: transport.Shared{Scratch: memories[0].Bytes()}}
	if len(memories) > 1 {
		l.shared.Vectors = memories[1].Bytes()
	}
	l.uses.Store(1)
	l.giveBack = l.end
	return l, nil
}

// extend keeps the memory until the returned function is called.
func (l *loan) extend() (giveBack func()) {
	l.uses.Add(1)
	return l.giveBack
}

func (l *loan) end() {
	if l.uses.Add(-1) > 0 {
		return
	}
	for _, m := range l.memories {
		_ = m.Close() // There is nothing to lose.
	}
}
