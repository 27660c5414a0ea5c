package mux

import "github.com/weir-ml/weir/inference/protocol"

// metadata holds the fields that differ between requests, and so cannot be in a template. They precede the body in this
// order (X8).
type metadata struct {
	requestID string
	trace     protocol.TraceContext
}

// metadataLengths packs the lengths of a request's metadata into a field of the frame header.
//
//	bits    length of
//	0..7    request id
//	8..15   traceparent
//	16..31  tracestate, at most maxTraceStateBytes
type metadataLengths uint32

const (
	maxShortBytes = 1<<8 - 1
	// maxTraceStateBytes is the tracestate length that W3C Trace Context asks implementations to propagate.
	maxTraceStateBytes = 512
)

// metadataOf returns a request's metadata without the fields that are too long.
func metadataOf(r *protocol.Request) metadata {
	atMost := func(text string, limit int) string {
		if len(text) > limit {
			return ""
		}
		return text
	}
	return metadata{atMost(r.RequestID, maxShortBytes), protocol.TraceContext{
		Parent: atMost(r.Trace.Parent, maxShortBytes), State: atMost(r.Trace.State, maxTraceStateBytes),
	}}
}

func (m *metadata) lengths() metadataLengths {
	return metadataLengths(len(m.requestID) | len(m.trace.Parent)<<8 | len(m.trace.State)<<16)
}

func (l metadataLengths) total() int { return int(l&0xff + l>>8&0xff + l>>16) }

// cut copies the metadata at the start of content into r, and returns the rest. content has at least l.total() bytes.
func (l metadataLengths) cut(content []byte, r *protocol.Request) []byte {
	text, id, parent := string(content[:l.total()]), l&0xff, l>>8&0xff
	r.RequestID = text[:id]
	r.Trace = protocol.TraceContext{Parent: text[id:][:parent], State: text[id+parent:]}
	return content[len(text):]
}
