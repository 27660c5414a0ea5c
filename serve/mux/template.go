package mux

import (
	"encoding/binary"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
)

// requestTemplate holds the fields that many requests share. A template is sent once per connection and then referred
// to by index, like an entry of an HPACK table. See weirv1.RequestForm.
type requestTemplate struct {
	deployment, requestedVersion                 string
	version                                      *weirv1.ServedVersion
	protocol                                     protocol.Transport
	method, path                                 string
	contentType, contentEncoding, acceptEncoding string
	keepColumns                                  string
	logRequest, shadow, track, returnRecords     bool
}

func templateOfRequest(r *protocol.Request) requestTemplate {
	return requestTemplate{
		r.Deployment, r.Named, r.Version, r.Protocol, r.Method, r.Path,
		r.Header.ContentType, r.Header.ContentEncoding, r.Header.AcceptEncoding, r.KeepColumns, r.Keep, r.Shadow, r.Track, r.ReturnRecords,
	}
}

func (t requestTemplate) encode() proto.Message {
	return &weirv1.RequestForm{
		Deployment: sanitize(t.deployment), Named: sanitize(t.requestedVersion), Version: t.version, Protocol: uint32(t.protocol),
		Method: sanitize(t.method), Path: sanitize(t.path),
		ContentType: sanitize(t.contentType), ContentEncoding: sanitize(t.contentEncoding), AcceptEncoding: sanitize(t.acceptEncoding),
		KeepColumns: sanitize(t.keepColumns), Keep: t.logRequest, Shadow: t.shadow, Track: t.track, ReturnRecords: t.returnRecords,
	}
}

func decodeRequest(f *weirv1.RequestForm) *protocol.Request {
	return &protocol.Request{
		Deployment: f.GetDeployment(), Named: f.GetNamed(), Version: f.GetVersion(), Protocol: protocol.Transport(f.GetProtocol()),
		Method: f.GetMethod(), Path: f.GetPath(),
		Header:      protocol.Header{ContentType: f.GetContentType(), ContentEncoding: f.GetContentEncoding(), AcceptEncoding: f.GetAcceptEncoding()},
		KeepColumns: f.GetKeepColumns(), Keep: f.GetKeep(), Shadow: f.GetShadow(), Track: f.GetTrack(), ReturnRecords: f.GetReturnRecords(),
	}
}

// responseTemplate is like requestTemplate for responses.
type responseTemplate struct {
	code                         int
	contentType, contentEncoding string
	allow                        string
	retryable                    bool
	retryAfter                   int
	hasRecords                   bool
}

func templateOfResponse(a *protocol.Answer) responseTemplate {
	return responseTemplate{a.Code, a.Header.ContentType, a.Header.ContentEncoding, a.Allow, a.Untouched, a.RetryAfter, len(a.Records) > 0}
}

func (t responseTemplate) encode() proto.Message {
	return &weirv1.AnswerForm{
		Code: uint32(t.code), ContentType: sanitize(t.contentType), ContentEncoding: sanitize(t.contentEncoding),
		Allow: sanitize(t.allow), Untouched: t.retryable, RetryAfter: uint32(t.retryAfter), HasRecords: t.hasRecords,
	}
}

// responseContent returns the content of a response's frames. See weirv1.AnswerForm.HasRecords.
func responseContent(a *protocol.Answer) []byte {
	if len(a.Records) == 0 {
		return a.Body
	}
	return binary.LittleEndian.AppendUint32(slices.Concat(a.Body, a.Records), uint32(len(a.Records)))
}

// cutRecords reverses responseContent. A malformed body is left as it is, without records.
func cutRecords(a *protocol.Answer) {
	if end := len(a.Body) - 4; a.Records != nil && end >= 0 {
		if start := end - int(binary.LittleEndian.Uint32(a.Body[end:])); start >= 0 {
			a.Body, a.Records = a.Body[:start], a.Body[start:end]
		}
	}
}

// decodeResponse returns a template. Its Records are empty but not nil if responses have records.
func decodeResponse(f *weirv1.AnswerForm) *protocol.Answer {
	var records []byte
	if f.GetHasRecords() {
		records = []byte{}
	}
	return &protocol.Answer{
		Records: records,
		Code:    int(f.GetCode()), Header: protocol.Header{ContentType: f.GetContentType(), ContentEncoding: f.GetContentEncoding()},
		Allow: f.GetAllow(), Untouched: f.GetUntouched(), RetryAfter: int(f.GetRetryAfter()),
	}
}

// maxStringBytes bounds each string of a template. It exceeds the length of any model name.
const maxStringBytes = 2 << 10

// sanitize truncates an untrusted string and makes it valid UTF-8, as protobuf requires.
func sanitize(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxStringBytes)], "�")
}
