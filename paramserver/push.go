package paramserver

import (
	"fmt"
	"math/bits"
	"time"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// push reads the gradient of a contribution and adds it. control is the encoded optim.Control, or nil.
func (r *reader) push(p *partition, control []byte) error {
	h := &r.frame.Header
	if r.host.spec.Trees != nil {
		return r.pushIntegers(p)
	}
	tables := r.host.spec.Tables
	r.decoder.codec = r.host.spec.Codec
	dense := r.decoder.codec.Bytes(p.length)
	isRounded := h.Flags&training.FlagRounded != 0
	if isRounded {
		dense = p.format.Bytes(0, p.length)
	}
	if got := int(h.PayloadBytes); got < dense || (len(tables) == 0 && got != dense) {
		return fmt.Errorf("received a gradient of %d bytes for partition %d, which has %d parameters", h.PayloadBytes, h.Partition, p.length)
	}
	if busy := r.helpers.busyWith(p); busy != nil {
		busy.wait() // The push may reuse the keys of a pull that the helper is still handling.
	}
	var start time.Time
	r.numPushes++
	if r.numPushes%pushSampleInterval == 0 {
		start = time.Now()
	}
	var gradient []float32
	retained := false
	if !isRounded {
		gradient, retained = r.decoder.view(r.frames, r.decoder.codec, p.length)
	}
	borrowed := gradient != nil
	p.mu.Lock()
	payload := p.core.PushBuffer(!borrowed)
	p.mu.Unlock()
	r.host.cfg.Faults.At(fault.PushPlaced, h.Version)
	var err error
	if control != nil {
		payload.Control, err = optim.DecodeControl(control, p.length)
	}
	payload.Borrowed = borrowed
	switch {
	case err != nil:
	case borrowed:
		payload.Dense = gradient
	case r.decoder.codec == codec.None:
		r.frame.Payload = payload
		err = r.readGradient(p)
	default:
		err = r.decoder.read(r.frames, r.decoder.codec, payload.Dense)
	}
	if err == nil && len(tables) > 0 {
		err = r.readRows(int(h.PayloadBytes)-dense, tables, &payload)
	}
	if err != nil {
		return err // The connection closes, and the buffers are garbage collected.
	}
	if retained {
		payload.Release = r.mapping.ref()
	}
	r.frame.Payload = payload
	r.host.cfg.Faults.At(fault.PushReceived, h.Version)
	r.host.metrics.pushBytes.Add(float64(h.PayloadBytes))
	if start.IsZero() && gradientBytes(&payload) >= minHelperBytes {
		if free := r.helpers.free(r.host); free != nil {
			free.submit(p, &r.frame, r.conn)
			return nil
		}
	}
	err = r.host.handle(p, &r.frame, &r.wakeups)
	if !start.IsZero() {
		r.host.metrics.pushSeconds.Observe(time.Since(start).Seconds())
	}
	return err
}

// slowRate is the rate of a connection, in values per second, below which previews save more time than they cost.
const slowRate = 16 << 20

// linkSpeed has a bit for each of a connection's last pushes, which is set if that push has exceeded slowRate.
type linkSpeed uint8

func (l *linkSpeed) record(isFast bool) {
	*l <<= 1
	if isFast {
		*l |= 1
	}
}

// isFast reports whether half of the pushes were fast. The others then have waited for a CPU, of which previews need more.
func (l linkSpeed) isFast() bool { return bits.OnesCount8(uint8(l)) >= 4 }

// readGradient reads the dense gradient of the current push. If it arrives slowly, the partition may work on its
// beginning meanwhile (C10).
func (r *reader) readGradient(p *partition) (err error) {
	gradient, start := r.frame.Payload.Dense, time.Now()
	arrived := func(values int) error {
		isSlow := time.Since(start).Seconds()*slowRate >= float64(values)
		if values == len(gradient) {
			r.link.record(!isSlow)
		} else if (isSlow && !r.link.isFast()) || r.host.cfg.Faults.Planned() {
			return r.preview(p, values)
		}
		return nil
	}
	if r.frame.Header.Flags&training.FlagRounded != 0 {
		return readRounded(r.frames, p.format, 0, len(gradient), func(from, to int, encoded []byte) error {
			p.format.Decode(gradient[from:to], encoded, from)
			return arrived(to)
		})
	}
	for from := 0; from < len(gradient) && err == nil; from += chunkValues {
		to := min(from+chunkValues, len(gradient))
		if err = r.frames.Part(wire.Bytes(gradient[from:to])); err == nil {
			err = arrived(to)
		}
	}
	return err
}

// preview passes the values received so far for the current push to the partition, and sends the resulting frames.
func (r *reader) preview(p *partition, values int) error {
	hasSent := false
	err := r.host.withPartition(p, &r.wakeups, func(core *server.Partition, out *server.Out) error {
		core.Arriving(&r.frame, values, out)
		hasSent = len(out.Responses) > 0
		return nil
	})
	r.wakeups.wake()
	if hasSent {
		r.host.cfg.Faults.At(fault.PreviewSent, r.frame.Header.Version+1)
	}
	return err
}

// readRows reads the row gradients of a push.
func (r *reader) readRows(payloadBytes int, tables []shard.Table, dst *server.Payload) error {
	r.rows.decoder, r.rows.tables, r.rows.pulled = &r.decoder, tables, nil
	if r.frame.Header.Flags&training.FlagReuseKeys != 0 {
		last := r.lastPull[r.frame.Header.Partition]
		if last == nil {
			return fmt.Errorf("%w: received row gradients without a preceding pull", wire.ErrCorrupt)
		}
		r.rows.pulled, dst.Pulled = last.Names, &last.Lookup
	}
	return r.rows.read(r.frames, &r.frame.Header, payloadBytes, dst.Rows)
}
