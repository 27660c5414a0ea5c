package server

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/invariant"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// publishedVersion returns the latest version that all in-sync copies hold. ok is false while that is unknown.
func (p *Partition) publishedVersion() (version uint64, ok bool) {
	version = p.state.Version()
	switch {
	case p.isReplicated(p.position()):
		return version, true
	case !p.async() && version > p.state.Oldest() && p.isReplicated(version-1):
		return version - 1, true
	}
	return 0, false
}

// respond responds to a request, or returns false if the request must wait.
func (p *Partition) respond(r *request, out *Out) bool {
	h := &r.header
	switch h.Type {
	case training.FrameNewest:
		version, ok := p.publishedVersion()
		if !ok {
			return false
		}
		r.reply(out, wire.Header{Type: training.FrameVersion, Version: version, Records: uint32(p.state.Skipped())}, nil)
		return true
	case training.FrameMarks:
		if !p.isReplicated(r.position) {
			return false
		}
		r.reply(out, wire.Header{Type: training.FrameMarksReply}, p.encodeMarks())
		return true
	case training.FrameFrozen:
		return p.respondFrozen(r, out)
	}
	if p.async() {
		return p.respondAsync(r, out)
	}
	if h.Version > p.state.Version() {
		if h.Version > p.state.Version()+1 { // The sender cannot have contributed to that version, so it would wait forever.
			r.replyGone(out)
			return true
		}
		return false
	}
	if !p.isReplicated(h.Version) {
		return false
	}
	values, err := p.state.Read(h.Version)
	if err != nil {
		r.replyGone(out)
		return true
	}
	p.respondValues(r, values, out)
	return true
}

// respondAsync responds with the latest values once they satisfy the staleness bound, and all in-sync copies hold the
// sender's earlier pushes (B3).
func (p *Partition) respondAsync(r *request, out *Out) bool {
	h, staleness := &r.header, p.cfg.Staleness
	if h.Flags&training.FlagLast != 0 {
		staleness = 0
	}
	if h.Version > p.state.Version()+staleness || !p.isReplicated(r.position) {
		return false
	}
	p.respondValues(r, p.state.Newest(), out)
	return true
}

// respondValues responds with values, which stay borrowed until Done, and with the requested rows.
func (p *Partition) respondValues(r *request, values *shard.Values, out *Out) {
	h := &r.header
	if p.async() {
		invariant.Check(h.Version <= values.Version || h.Version-values.Version <= p.cfg.Staleness, "M2")
	} else if invariant.Costly {
		invariant.Check(p.isReplicated(values.Version), "B3")
	}
	if r.lookup != nil {
		r.lookup.readIn = p.layout
		for i := range r.lookup.Names {
			err := p.state.ReadRows(values.Version, i, &r.lookup.Names[i], r.lookup.Into[i])
			if errors.Is(err, shard.ErrDisk) {
				p.state.Release(values)
				return // The server is about to exit.
			}
			invariant.Equal(err, nil, "S5") // A version with values has rows too.
		}
	}
	resp := Response{
		To: r.from, Values: values, Dense: wire.Bytes(values.Data), Lookup: r.lookup, Room: h.ResponseOffset,
		Header: wire.Header{
			Type: training.FrameValues, Request: h.Request, Version: values.Version, Partition: p.index(),
			Records: uint32(values.Records), Loss: values.Loss,
		},
	}
	if values.Frozen {
		resp.Header.Flags = training.FlagFreeze
	}
	if h.Flags&training.FlagEmpty != 0 {
		p.state.Release(values)
		resp.Values, resp.Dense = nil, nil
	} else if !p.async() {
		p.takeShortcut(r, &resp)
	}
	out.Responses = append(out.Responses, resp)
}

// takeShortcut omits the dense values that the sender of a pull already has, can read on its own node, or can derive.
func (p *Partition) takeShortcut(r *request, resp *Response) {
	h, first := &resp.Header, p.preview.sentTo(r, resp.Values.Version)
	if p.preview.version == h.Version && slices.Contains(p.preview.streamed, pushID{r.from, r.header.Request}) {
		h.Flags |= training.FlagPreviews
	}
	if r.header.Flags&training.FlagHasBackup != 0 {
		first = p.length()
		h.Flags |= training.FlagHasBackup
	}
	resp.Dense = resp.Dense[4*first:]
	change := resp.Values.ChangeOf(p.format, first, p.length())
	isChange := len(change) > 0 && r.header.Flags&training.FlagHasPrevious != 0
	if isChange {
		resp.Dense = change
		h.Flags |= training.FlagRounded
	}
	if first > 0 || isChange {
		h.Type = training.FramePublished
		h.Lo, h.Hi, h.Digest = uint32(first), uint32(p.length()), resp.Values.Checksum()
	}
}

// readCopy responds with a version that this copy has, in whatever role. It needs no fence, because the worker compares
// the values with the checksum that the primary has published (B11).
func (p *Partition) readCopy(f *Frame, out *Out) error {
	r := request{from: f.From, header: f.Header}
	if err := p.CatchUp(out); err != nil {
		return err
	}
	if p.state != nil {
		if values, err := p.state.Read(r.header.Version); err == nil {
			out.Responses = append(out.Responses, Response{
				To: r.from, Values: values, Dense: wire.Bytes(values.Data), Room: r.header.ResponseOffset,
				Header: wire.Header{Type: training.FrameValues, Request: r.header.Request, Version: values.Version, Partition: p.index()},
			})
			return nil
		}
	}
	r.replyGone(out)
	return nil
}

func (r *request) reply(out *Out, h wire.Header, payload []byte) {
	h.Request = r.header.Request
	h.Partition = r.header.Partition
	out.Responses = append(out.Responses, Response{To: r.from, Header: h, Bytes: payload})
}

func (r *request) replyGone(out *Out) {
	r.lookup.free()
	r.reply(out, wire.Header{Type: training.FrameGone, Version: r.header.Version}, nil)
}

// read responds with a copy of a range of values, so nothing stays borrowed while a worker reads a whole model in
// chunks.
func (p *Partition) read(f *Frame, out *Out) error {
	h := &f.Header
	if h.Lo > h.Hi || int(h.Hi) > p.length() {
		return fmt.Errorf("%w: the requested range [%d, %d) is outside partition %d, which has %d values", errProtocol, h.Lo, h.Hi, h.Partition, p.length())
	}
	values, err := p.state.Read(h.Version)
	if err != nil && p.frozen != nil && p.frozen.Version == h.Version {
		values, err = p.frozen.Parameters(), nil
	}
	if err != nil {
		p.reply(f, out, wire.Header{Type: training.FrameGone, Version: h.Version}, nil)
		return nil
	}
	defer p.state.Release(values)
	p.reply(f, out, wire.Header{Type: training.FrameRange, Version: h.Version}, append([]byte(nil), wire.Bytes(values.Data[h.Lo:h.Hi])...))
	return nil
}

// encodeMarks encodes the marks of all replicas, followed by the number of rolled-back updates.
func (p *Partition) encodeMarks() (b []byte) {
	for _, mark := range p.state.Marks() {
		b = binary.LittleEndian.AppendUint64(b, mark)
	}
	total := uint64(0)
	for _, n := range p.lostUpdates {
		total += n
	}
	return binary.LittleEndian.AppendUint64(b, total)
}
