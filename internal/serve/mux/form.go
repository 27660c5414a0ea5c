package mux

import (
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// requestForm is what a request has in common with others, as a key. See weirv1.RequestForm.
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
		Deployment: clean(f.deployment), Named: clean(f.named), Version: f.version, Protocol: uint32(f.protocol),
		Method: clean(f.method), Path: clean(f.path),
		ContentType: clean(f.contentType), ContentEncoding: clean(f.contentEncoding), AcceptEncoding: clean(f.acceptEncoding),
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

// answerForm is the same for answers.
type answerForm struct {
	code                         int
	contentType, contentEncoding string
	allow                        string
	untouched                    bool
	retryAfter                   int
}

func formOfAnswer(a *Answer) answerForm {
	return answerForm{a.Code, a.Header.ContentType, a.Header.ContentEncoding, a.Allow, a.Untouched, a.RetryAfter}
}

func (f answerForm) encode() proto.Message {
	return &weirv1.AnswerForm{
		Code: uint32(f.code), ContentType: clean(f.contentType), ContentEncoding: clean(f.contentEncoding),
		Allow: clean(f.allow), Untouched: f.untouched, RetryAfter: uint32(f.retryAfter),
	}
}

func decodeAnswer(f *weirv1.AnswerForm) *Answer {
	return &Answer{
		Code: int(f.GetCode()), Header: Header{ContentType: f.GetContentType(), ContentEncoding: f.GetContentEncoding()},
		Allow: f.GetAllow(), Untouched: f.GetUntouched(), RetryAfter: int(f.GetRetryAfter()),
	}
}

// maxTextBytes bounds each text of a form. No model has a longer name.
const maxTextBytes = 2 << 10

// clean makes a text from outside fit for a message.
func clean(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxTextBytes)], "�")
}
