package program

import (
	"errors"
	"time"

	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/transport/shm"
)

// sharing is the worker's memory that a program has mapped.
type sharing struct {
	writable, readOnly *shm.Memory // either may be nil
	file               uint64      // the FileID of the one that the servers map too, which changes if it is renewed (W3)
}

// IsIsolated reports whether the program is a module that runs as another user.
func (c *Config) IsIsolated() bool { return c.Program.Class != "" && uid.FromEnv() != nil }

// Share maps memory into the program, replacing any earlier mapping, so that parameters and gradients located there
// need not be copied. If the program cannot map it, later calls fall back to copying.
func (p *Program) Share(memory *shm.Memory) error {
	p.shared = sharing{}
	if memory == nil || uid.FromEnv() != nil { // A program running as another user cannot open it.
		return nil
	}
	return p.share(shareRequest{Path: memory.Path()}, sharing{writable: memory, file: memory.FileID()})
}

// ShareIsolated is Share for an isolated module, which gets descriptors. Its writes to readOnly stay private, and last
// until its next request.
func (p *Program) ShareIsolated(writable, readOnly *shm.Memory) error {
	p.shared = sharing{}
	if readOnly == nil || p.sendMemory(writable, readOnly) != nil { // If the program has exited, the next request explains why.
		return nil
	}
	return p.share(shareRequest{Socket: plugin.FileSocket}, sharing{writable, readOnly, readOnly.FileID()})
}

func (p *Program) sendMemory(writable, readOnly *shm.Memory) error {
	file, err := readOnly.OpenReadOnly()
	if err != nil {
		return err
	}
	defer file.Close()
	return p.process.SendFiles(writable.File(), file)
}

type shareRequest struct {
	Verb   string `json:"verb"`
	Path   string `json:"path,omitempty"`
	Socket int    `json:"socket,omitempty"`
}

func (p *Program) share(request shareRequest, s sharing) error {
	request.Verb = "share"
	err := p.call(request, new(plugin.Reply))
	if err == nil {
		p.shared = s
	} else if errors.As(err, new(*Fault)) {
		return nil
	}
	return err
}

// inputRegion makes values visible to the program, copying them only if they are not in shared memory.
func (p *Program) inputRegion(values []byte) plugin.Region {
	if place, seen := p.findShared(values); seen {
		return place
	}
	place, buf := p.allocate(len(values))
	p.copy(buf, values)
	return place
}

// outputRegion returns a region for the program to write to. Afterward, copyBack moves the result into values if
// necessary.
func (p *Program) outputRegion(values []float32) (place plugin.Region, copyBack func()) {
	bytes := raw.Bytes(values)
	if place, seen := p.findShared(bytes); seen && !place.ReadOnly {
		return place, func() {}
	}
	place, buf := p.allocate(len(bytes))
	return place, func() { p.copy(bytes, buf) }
}

// findShared locates values in the shared memory. If that memory was renewed (W3), the program first maps it again.
func (p *Program) findShared(values []byte) (place plugin.Region, ok bool) {
	s := p.shared
	place.Bytes = int64(len(values))
	var err error // After an error, the request itself reports that the program is gone.
	if offset, ok := s.readOnly.Offset(values); ok {
		place.Offset, place.ReadOnly = int64(offset), true
		if s.readOnly.FileID() != s.file {
			err = p.ShareIsolated(s.writable, s.readOnly)
		}
	} else if offset, ok := s.writable.Offset(values); ok {
		place.Offset, place.Shared = int64(offset), true
		if s.readOnly == nil && s.writable.FileID() != s.file {
			err = p.Share(s.writable)
		}
	} else {
		return place, false
	}
	return place, err == nil && p.shared != (sharing{})
}

// allocate reserves 64-byte aligned memory for the current request.
func (p *Program) allocate(size int) (plugin.Region, []byte) {
	at := p.usedBytes
	p.usedBytes += (size + 63) &^ 63
	return plugin.Region{Offset: int64(at), Bytes: int64(size)}, p.memory.Bytes()[at:][:size]
}

// copy is raw.Copy, and counts toward TakeCopyTime.
func (p *Program) copy(dst, src []byte) {
	start := time.Now()
	raw.Copy(dst, src)
	p.countCopies(time.Since(start).Seconds())
}

func (p *Program) countCopies(seconds float64) { p.copyTime.Add(int64(seconds * float64(time.Second))) }

// TakeCopyTime returns how long parameters and gradients were being copied to and from the program or its device, since the
// last call. It is safe for concurrent use.
func (p *Program) TakeCopyTime() time.Duration { return time.Duration(p.copyTime.Swap(0)) }
