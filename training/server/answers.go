package server

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/internal/fault/planted"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// published returns the newest version that all copies hold; ok is false while a copy has not said what it holds.
func (p *Partition) published() (version uint64, ok bool) {
	version = p.state.Version()
	switch {
	case p.covers(p.position()):
		return version, true
	case !p.async() && version > p.state.Oldest() && p.covers(version-1):
		return version - 1, true
	}
	return 0, false
}

// respond answers a request, or reports false if it has to wait.
func (p *Partition) respond(r *request, out *Out) bool {
	h := &r.header
	switch h.Type {
	case training.FrameNewest:
		version, ok := p.published()
		if !ok {
			return false
		}
		r.reply(out, wire.Header{Type: training.FrameVersion, Version: version, Records: uint32(p.state.Skipped())}, nil)
		return true
	case training.FrameMarks:
		if !p.covers(r.position) {
			return false
		}
		r.reply(out, wire.Header{Type: training.FrameMarked}, p.encodeMarks())
		return true
	case training.FrameFrozen:
		return p.respondFrozen(r, out)
	}
	if p.async() {
		return p.respondAsync(r, out)
	}
	if h.Version > p.state.Version() {
		if h.Version > p.state.Version()+1 { // The sender cannot have contributed to that version.
			r.gone(out)
			return true
		}
		return false
	}
	if !p.covers(h.Version) && !planted.Is(planted.AnswersEarly) {
		return false
	}
	values, err := p.state.Read(h.Version)
	if err != nil {
		r.gone(out)
		return true
	}
	p.lend(r, values, out)
	return true
}

// respondAsync gives the newest values if they are new enough, and contain what the asker itself has pushed before.
func (p *Partition) respondAsync(r *request, out *Out) bool {
	h, staleness := &r.header, p.cfg.Staleness
	if h.Flags&training.FlagLast != 0 {
		staleness = 0
	}
	if h.Version > p.state.Version()+staleness || !p.covers(r.position) {
		return false
	}
	p.lend(r, p.state.Newest(), out)
	return true
}

// lend answers with values, and the rows that the request names.
func (p *Partition) lend(r *request, values *shard.Values, out *Out) {
	h := &r.header
	if r.lookup != nil {
		r.lookup.readIn = p.layout
		for i := range r.lookup.Names {
			err := p.state.ReadRows(values.Version, i, &r.lookup.Names[i], r.lookup.Into[i])
			if errors.Is(err, shard.ErrDisk) {
				p.state.Release(values)
				return // The server is about to end.
			}
			if err != nil {
				panic(fmt.Sprintf("server: version %d has values but no rows: %v", values.Version, err))
			}
		}
	}
	a := Answer{
		To: r.from, Values: values, Lookup: r.lookup, Room: h.Room,
		Header: wire.Header{
			Type: training.FrameValues, Request: h.Request, Version: values.Version, Partition: p.index(),
			Records: uint32(values.Records), Loss: values.Loss,
		},
	}
	if values.Frozen {
		a.Header.Flags = training.FlagFreeze
	}
	if h.Flags&training.FlagEmpty != 0 {
		p.state.Release(values)
		a.Values = nil
	}
	out.Answers = append(out.Answers, a)
}

func (r *request) reply(out *Out, h wire.Header, payload []byte) {
	h.Request, h.Partition = r.header.Request, r.header.Partition
	out.Answers = append(out.Answers, Answer{To: r.from, Header: h, Bytes: payload})
}

func (r *request) gone(out *Out) {
	r.lookup.free()
	r.reply(out, wire.Header{Type: training.FrameGone, Version: r.header.Version}, nil)
}

// read answers with a copy of some values, so that nothing is lent: a worker reads a whole model in this way, piece by piece.
func (p *Partition) read(f *Frame, out *Out) error {
	h := &f.Header
	if h.Lo > h.Hi || int(h.Hi) > p.length() {
		return fmt.Errorf("%w: the requested range [%d, %d) is outside partition %d, which has %d values", errMisled, h.Lo, h.Hi, h.Partition, p.length())
	}
	values, err := p.state.Read(h.Version)
	if err != nil && p.frozen != nil && p.frozen.Version == h.Version {
		values, err = p.frozen.Parameters(), nil
	}
	if err != nil {
		p.answer(f, out, wire.Header{Type: training.FrameGone, Version: h.Version}, nil)
		return nil
	}
	defer p.state.Release(values)
	p.answer(f, out, wire.Header{Type: training.FrameRange, Version: h.Version}, append([]byte(nil), wire.Bytes(values.Data[h.Lo:h.Hi])...))
	return nil
}

// digests encodes the digests of all tables at the newest version.
func (p *Partition) digests() (encoded []byte) {
	for _, d := range p.state.Digests() {
		encoded = d.Append(encoded)
	}
	return encoded
}

// encodeMarks has the marks of all replicas and the number of updates that workers have lost.
func (p *Partition) encodeMarks() (b []byte) {
	for _, mark := range p.state.Marks() {
		b = binary.LittleEndian.AppendUint64(b, mark)
	}
	total := uint64(0)
	for _, n := range p.lost {
		total += n
	}
	return binary.LittleEndian.AppendUint64(b, total)
}
