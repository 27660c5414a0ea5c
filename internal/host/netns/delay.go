package netns

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxDelayedFrames bounds each direction of a delay line. It holds 100 ms of 1 Gbit/s, and drops further frames.
	maxDelayedFrames = 8192
	// maxFrameBytes is enough for any frame, because a tap device without offloads receives them segmented.
	maxFrameBytes = 1 << 16
)

// delayLine copies frames between two tap devices after a delay. Many kernels lack netem, which does the same.
type delayLine struct {
	delay   atomic.Int64 // a time.Duration
	taps    [2]*os.File
	copiers sync.WaitGroup
}

// Delay delays each frame that the host sends or receives. The round trip between two hosts is thus twice the sum of
// their delays. The frames pass through this process, so combine it with rates of at most about 100 Mbit/s. A later call
// changes the delay. It is not safe to call concurrently for one host.
func (h *Host) Delay(delay time.Duration) error {
	if h.line != nil {
		h.line.delay.Store(int64(delay))
		return nil
	}
	number := h.Address[strings.LastIndex(h.Address, ".")+1:]
	near, far, pair := "near."+number, "far."+number, "pair."+number
	line := &delayLine{}
	line.delay.Store(int64(delay))
	err := h.bridge.do(func() (err error) {
		if line.taps[0], err = openTap(near); err == nil {
			line.taps[1], err = openTap(far)
		}
		return err
	})
	if err == nil {
		// The host's port moves to a separate bridge, which only the line connects to the LAN.
		err = h.bridge.configure("ip link add name "+pair+" up type bridge", "ip link set dev "+near+" up master "+pair,
			"ip link set dev "+far+" up master wire", "ip link set dev "+h.Name+" master "+pair)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("delay a link, which needs /dev/net/tun: %w", err), line.close())
	}
	line.forward(line.taps[0], line.taps[1])
	line.forward(line.taps[1], line.taps[0])
	h.line = line
	return nil
}

// forward starts to copy one direction, until from is closed.
func (l *delayLine) forward(from, to *os.File) {
	type frame struct {
		due     time.Time
		content []byte
	}
	queue := make(chan frame, maxDelayedFrames)
	l.copiers.Go(func() {
		defer close(queue)
		for buffer := make([]byte, maxFrameBytes); ; {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			select {
			case queue <- frame{time.Now().Add(time.Duration(l.delay.Load())), append([]byte(nil), buffer[:n]...)}:
			default:
			}
		}
	})
	l.copiers.Go(func() {
		for f := range queue {
			time.Sleep(time.Until(f.due))
			_, _ = to.Write(f.content) // A link may lose frames.
		}
	})
}

// close deletes the devices. It does nothing if l is nil.
func (l *delayLine) close() (err error) {
	if l == nil {
		return nil
	}
	for _, tap := range l.taps {
		if tap != nil {
			err = errors.Join(err, tap.Close())
		}
	}
	l.copiers.Wait()
	return err
}
