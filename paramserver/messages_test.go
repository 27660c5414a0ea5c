package paramserver

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/allocs"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// responseCase is a request to partition 0 and the form of its response.
type responseCase struct {
	request  wire.Type
	response wire.Type
	payload  int // payload size of a valid response
	// read re-encodes the decoded response. If it is nil, the response is in the parameters.
	read func(x *exchange, s *partitionView) []byte
}

// responseCases assume 5 parameters, 2 replicas, and one requested row of dimension 3.
var responseCases = []responseCase{
	{training.FramePull, training.FrameValues, 4 * (5 + 3), func(x *exchange, _ *partitionView) []byte {
		return slices.Concat(wire.Bytes(x.parameters), wire.Bytes(x.tables[0].Values))
	}},
	{training.FrameFrozen, training.FrameValues, 4*5 + sparse.DigestBytes, func(x *exchange, _ *partitionView) []byte {
		return x.digests[0][0].Append(slices.Clone(wire.Bytes(x.parameters)))
	}},
	{training.FrameDigest, training.FrameDigests, sparse.DigestBytes, func(x *exchange, _ *partitionView) []byte { return x.digests[0][0].Append(nil) }},
	{training.FrameMissing, training.FrameMissingReply, 4, func(_ *exchange, s *partitionView) []byte { return wire.Bytes(s.missing) }},
	{training.FrameMarks, training.FrameMarksReply, 8 * 3, func(_ *exchange, s *partitionView) []byte { return wire.Bytes(s.marks) }},
	{training.FrameCounts, training.FrameCountsReply, 2 * countBytes, func(x *exchange, _ *partitionView) []byte { return server.Counts(x.counts).Encode() }},
	{training.FramePoints, training.FramePointsReply, 2 * server.PointBytes, func(x *exchange, _ *partitionView) []byte { return server.EncodePoints(*x.points, 0) }},
	{training.FrameNorms, training.FrameNormsReply, 2 * 8, func(x *exchange, _ *partitionView) []byte { return x.norms[0].Encode() }},
	{training.FrameFetch, training.FrameFetched, 4 * 5, nil},
	{training.FrameRead, training.FrameRange, 4 * 5, nil},
	{training.FramePost, training.FramePosted, 0, nil},
	{training.FrameNewest, training.FrameVersion, 0, nil},
}

// FuzzAnswerFrame feeds arbitrary responses to a peer. An accepted response must leave the reader at the next frame,
// and round-trip unless it is partial. Any other must yield a known error.
func FuzzAnswerFrame(f *testing.F) {
	for i, q := range responseCases {
		payload := make([]byte, q.payload)
		if q.request == training.FrameCounts {
			payload[countBytes] = 1 // the next worker
		}
		if q.request == training.FramePoints {
			payload[0], payload[server.PointBytes] = 8, 9 // versions
		}
		f.Add(uint8(i), uint8(q.response), uint64(7), payload)
		f.Add(uint8(i), uint8(q.response), uint64(7), append(payload, 0))
	}
	newer, err := proto.Marshal(&weirv1.Assignment{Fence: &weirv1.Fence{Index: 9}, Partitions: 1})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(uint8(0), uint8(training.FrameRefused), uint64(7), newer)
	f.Add(uint8(0), uint8(training.FrameGone), uint64(7), []byte{})
	f.Fuzz(func(t *testing.T, requested, kind uint8, version uint64, payload []byte) {
		q := responseCases[int(requested)%len(responseCases)]
		cfg := ClientConfig{NumParameters: 5, Dimensions: []int{3}}
		p := &peer{cfg: cfg, assignment: &weirv1.Assignment{Replicas: 2, Partitions: 1}, views: []partitionView{cfg.partitionView(0, 1)}}
		x := &exchange{
			request: q.request, version: 7, parameters: make([]float32, 5), digests: make([][]sparse.Digest, 1),
			tables: []Rows{{Keys: []uint64{1}, Values: make([]float32, 3)}}, counts: make(map[uint32]uint64), points: new([]Point),
			norms: make([]server.NormHistory, 1),
		}
		p.views[0].rows[0] = [2]int{0, 1}
		nc := &scriptedConn{}
		nc.addFrame(t, wire.Header{Type: wire.Type(kind), Version: version}, payload)
		nc.addFrame(t, wire.Header{Type: training.FramePong})
		p.r = transport.NewReader(nc)
		var h wire.Header
		if err := p.r.Next(&h); err != nil {
			t.Fatal(err)
		}
		var err error
		allocs.Limit(t, len(payload), 100, func() { err = p.readResponse(x, &h) })
		if err != nil {
			if !errors.Is(err, wire.ErrCorrupt) && !needsDecision(err) {
				t.Errorf("response of type %d: %v", kind, err)
			}
			return
		}
		isPartial := h.Type == training.FrameGrant || h.Type == training.FramePreview || h.Type == training.FramePublished
		if q.payload > 0 && !isPartial {
			got := wire.Bytes(x.parameters)
			if q.read != nil {
				got = q.read(x, &p.views[0])
			}
			if !bytes.Equal(got, payload) {
				t.Errorf("% x was read as % x", payload, got)
			}
		}
		if err := p.r.Next(&h); err != nil || h.Type != training.FramePong || p.r.Next(&h) != io.EOF {
			t.Errorf("frame after a response of type %d: %v", kind, err)
		}
	})
}
