package paramserver

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/internal/test/allocs"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// question is a request for partition 0, whose answer is being read.
type question struct {
	request wire.Type
	answer  wire.Type
	payload int // bytes of a right answer
	// read returns what was read, in the form in which it came; nil if that is the parameters.
	read func(x *exchange, s *slice) []byte
}

// questions of a worker of a training with 5 parameters, a table of rows of 3 and 2 replicas. It has asked for one row.
var questions = []question{
	{training.FramePull, training.FrameValues, 4 * (5 + 3), func(x *exchange, _ *slice) []byte {
		return slices.Concat(wire.Bytes(x.parameters), wire.Bytes(x.tables[0].Values))
	}},
	{training.FrameFrozen, training.FrameValues, 4*5 + sparse.DigestBytes, func(x *exchange, _ *slice) []byte {
		return x.digests[0][0].Append(slices.Clone(wire.Bytes(x.parameters)))
	}},
	{training.FrameDigest, training.FrameDigests, sparse.DigestBytes, func(x *exchange, _ *slice) []byte { return x.digests[0][0].Append(nil) }},
	{training.FrameMissing, training.FrameLacking, 4, func(_ *exchange, s *slice) []byte { return wire.Bytes(s.missing) }},
	{training.FrameMarks, training.FrameMarked, 8 * 3, func(_ *exchange, s *slice) []byte { return wire.Bytes(s.marks) }},
	{training.FrameCounts, training.FrameCounted, 2 * countBytes, func(x *exchange, _ *slice) []byte { return server.Counts(x.counts).Encode() }},
	{training.FramePoints, training.FramePointed, 2 * server.PointBytes, func(x *exchange, _ *slice) []byte { return server.EncodePoints(*x.points, 0) }},
	{training.FrameTake, training.FrameTaken, 4 * 5, nil},
	{training.FrameRead, training.FrameRange, 4 * 5, nil},
	{training.FramePost, training.FramePosted, 0, nil},
	{training.FrameNewest, training.FrameVersion, 0, nil},
}

// FuzzAnswerFrame reads anything as the answer of a server. What is accepted is what came, the next frame is found behind it, and all
// else is an error that callers know.
func FuzzAnswerFrame(f *testing.F) {
	for i, q := range questions {
		payload := make([]byte, q.payload)
		if q.request == training.FrameCounts {
			payload[countBytes] = 1 // the next worker
		}
		if q.request == training.FramePoints {
			payload[0], payload[server.PointBytes] = 8, 9 // versions
		}
		f.Add(uint8(i), uint8(q.answer), uint64(7), payload)
		f.Add(uint8(i), uint8(q.answer), uint64(7), append(payload, 0))
	}
	newer, err := proto.Marshal(&weirv1.Assignment{Fence: &weirv1.Fence{Index: 9}, Partitions: 1})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(uint8(0), uint8(training.FrameRefused), uint64(7), newer)
	f.Add(uint8(0), uint8(training.FrameGone), uint64(7), []byte{})
	f.Fuzz(func(t *testing.T, asked, kind uint8, version uint64, payload []byte) {
		q := questions[int(asked)%len(questions)]
		cfg := ClientConfig{NumParameters: 5, Dimensions: []int{3}}
		p := &peer{cfg: cfg, assignment: &weirv1.Assignment{Replicas: 2, Partitions: 1}, slices: []slice{cfg.slice(0, 1)}}
		x := &exchange{
			request: q.request, version: 7, parameters: make([]float32, 5), digests: make([][]sparse.Digest, 1),
			tables: []Rows{{Keys: []uint64{1}, Values: make([]float32, 3)}}, counts: make(map[uint32]uint64), points: new([]Point),
		}
		p.slices[0].rows[0] = [2]int{0, 1}
		nc := &script{}
		nc.say(t, wire.Header{Type: wire.Type(kind), Version: version}, payload)
		nc.say(t, wire.Header{Type: training.FramePong})
		p.r = transport.NewReader(nc)
		var h wire.Header
		if err := p.r.Next(&h); err != nil {
			t.Fatal(err)
		}
		var err error
		allocs.Limit(t, len(payload), 100, func() { err = p.take(x, &h) })
		if err != nil {
			if !errors.Is(err, wire.ErrCorrupt) && !needsDecision(err) {
				t.Errorf("an answer of type %d: %v", kind, err)
			}
			return
		}
		got := wire.Bytes(x.parameters)
		if q.read != nil {
			got = q.read(x, &p.slices[0])
		}
		if q.payload > 0 && !bytes.Equal(got, payload) {
			t.Errorf("% x was read as % x", payload, got)
		}
		if err := p.r.Next(&h); err != nil || h.Type != training.FramePong || p.r.Next(&h) != io.EOF {
			t.Errorf("the frame behind an answer of type %d: %v", kind, err)
		}
	})
}
