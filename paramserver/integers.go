package paramserver

import (
	"fmt"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model/sparse"
)

// pushIntegers is push for a job that trains trees (GB2). In place of the dense gradient, the payload has a count
// (uint64) and that many int64 values. The rows follow as in any push.
func (r *reader) pushIntegers(p *partition) error {
	h := &r.frame.Header
	var count [1]uint64
	remaining := int(h.PayloadBytes) - 8
	if remaining < 0 {
		return fmt.Errorf("%w: the payload (%d bytes) is too short for histograms", wire.ErrCorrupt, h.PayloadBytes)
	}
	if err := r.frames.Part(wire.Bytes(count[:])); err != nil {
		return err
	}
	if count[0] > uint64(remaining/8) {
		return fmt.Errorf("%w: the payload declares %d integers, but only %d bytes remain", wire.ErrCorrupt, count[0], remaining)
	}
	p.mu.Lock()
	payload := p.core.PushBuffer(false)
	p.mu.Unlock()
	r.host.cfg.Faults.At(fault.PushPlaced, h.Version)
	payload.Integers = sparse.Resize(payload.Integers, int(count[0]))
	if err := r.frames.Part(wire.Bytes(payload.Integers)); err != nil {
		return err
	}
	if err := r.readRows(remaining-8*len(payload.Integers), r.host.spec.Tables, &payload); err != nil {
		return err
	}
	r.frame.Payload = payload
	r.host.cfg.Faults.At(fault.PushReceived, h.Version)
	r.host.metrics.pushBytes.Add(float64(h.PayloadBytes))
	return r.host.handle(p, &r.frame, &r.wakeups)
}
