package mux

import (
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// requestForm holds the fields that many requests share. A form is sent once per connection and then referred to by
// index, like an entry of an HPACK table. See weirv1.RequestForm.
type requestForm struct {
	deployment, named                            string
	version                                      *weirv1.ServedVersion
	protocol                                     Protocol
	method, path                                 string
	contentType, contentEncoding, acceptEncoding string
	keep, shadow                                 bool
}

func formOfRequest(r *Request) requestForm {
	return requestForm{
		r.Deployment, r.Named, r.Version, r.Protocol, r.Method, r.Path,
		r.Header.ContentType, r.Header.ContentEncoding, r.Header.AcceptEncoding, r.Keep, r.Shadow,
	}
}

func (f requestForm) encode() proto.Message {
	return &weirv1.RequestForm{
		Deployment: sanitize(f.deployment), Named: sanitize(f.named), Version: f.version, Protocol: uint32(f.protocol),
		Method: sanitize(f.method), Path: sanitize(f.path),
		ContentType: sanitize(f.contentType), ContentEncoding: sanitize(f.contentEncoding), AcceptEncoding: sanitize(f.acceptEncoding),
		Keep: f.keep, Shadow: f.shadow,
	}
}

func decodeRequest(f *weirv1.RequestForm) *Request {
	return &Request{
		Deployment: f.GetDeployment(), Named: f.GetNamed(), Version: f.GetVersion(), Protocol: Protocol(f.GetProtocol()),
		Method: f.GetMethod(), Path: f.GetPath(),
		Header: Header{ContentType: f.GetContentType(), ContentEncoding: f.GetContentEncoding(), AcceptEncoding: f.GetAcceptEncoding()},
		Keep:   f.GetKeep(), Shadow: f.GetShadow(),
	}
}

// responseForm is like requestForm for responses.
type responseForm struct {
	code                         int
	contentType, contentEncoding string
	allow                        string
	untouched                    bool
	retryAfter                   int
}

func formOfResponse(a *Answer) responseForm {
	return responseForm{a.Code, a.Header.ContentType, a.Header.ContentEncoding, a.Allow, a.Untouched, a.RetryAfter}
}

func (f responseForm) encode() proto.Message {
	return &weirv1.AnswerForm{
		Code: uint32(f.code), ContentType: sanitize(f.contentType), ContentEncoding: sanitize(f.contentEncoding),
		Allow: sanitize(f.allow), Untouched: f.untouched, RetryAfter: uint32(f.retryAfter),
	}
}

func decodeResponse(f *weirv1.AnswerForm) *Answer {
	return &Answer{
		Code: int(f.GetCode()), Header: Header{ContentType: f.GetContentType(), ContentEncoding: f.GetContentEncoding()},
		Allow: f.GetAllow(), Untouched: f.GetUntouched(), RetryAfter: int(f.GetRetryAfter()),
	}
}

// maxStringBytes bounds each string of a form. It exceeds the length of any model name.
const maxStringBytes = 2 << 10

// sanitize truncates an untrusted string and makes it valid UTF-8, as protobuf requires.
func sanitize(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxStringBytes)], "�")
}
