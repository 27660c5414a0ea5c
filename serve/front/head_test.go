package front

import (
	"bufio"
	"net/http"
	"strings"
	"testing"

	"github.com/weir-ml/weir/serve/auth"
)

var heads = []string{
	"POST /v2/models/digits/infer HTTP/1.1\r\nHost: localhost:8000\r\nContent-Length: 12\r\nContent-Type: application/json\r\nAccept-Encoding: gzip, deflate\r\nConnection: keep-alive",
	"GET /v2/health/ready?x=1 HTTP/1.1\r\nhost: [::1]:8000\r\nConnection: close",
	"POST /x HTTP/1.1\r\nHost: a\r\nInference-Header-Content-Length: 7\r\nweir-key:  user 7 \t\r\ncontent-encoding: gzip\r\nContent-Encoding: br\r\nContent-Length: 0",
	"POST /x HTTP/1.1\r\nHost: a\r\nx-request-id: 7\r\ntraceparent: 00-1-2-01\r\ntracestate: a=1",
	"GET /x?a b HTTP/1.1\r\nHost: a",
}

func FuzzPlainHeadsMeanWhatNetHTTPReads(f *testing.F) {
	for _, head := range append(heads,
		"POST /x HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nContent-Length: 2", "POST /x HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked", "POST /x HTTP/1.1\r\nHost: a\nX: b",
		"GET //x HTTP/1.1\r\nHost: a", "GET /%2f HTTP/1.1\r\nHost: a", "GET /x HTTP/1.0\r\nHost: a", "GET /x HTTP/1.1", "GET http://a/x HTTP/1.1\r\nHost: a", "GET /x HTTP/1.1\r\nHost: a\r\n folded: b",
		"GET /x? HTTP/1.1\r\nHost: a\r\nContent-Length: +1", "GET /x?a\tb HTTP/1.1\r\nHost: a",
		"GET /x HTTP/1.1\r\nHost: a\r\nConnection: close\r\nConnection: keep-alive", "GET /x HTTP/1.1\r\nHost: a\r\nWeir-Key:\r\nWeir-Key: b",
		"GET /x HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer a\r\nAuthorization: Bearer b",
	) {
		f.Add(head)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if strings.Contains(text, headEnd) {
			return
		}
		var h requestHead
		if !h.parse([]byte(text)) {
			return
		}
		target, headers, _ := strings.Cut(text, " HTTP/1.1\r\n")
		target, _, _ = strings.Cut(target, "?") // The fast path ignores the query, even if it has a space.
		r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(target + " HTTP/1.1\r\n" + headers + headEnd)))
		if err != nil {
			t.Fatalf("the fast path accepted %q, which net/http rejects: %v", text, err)
		}
		want := requestHead{
			method: r.Method, path: r.URL.EscapedPath(), length: r.ContentLength, contentType: r.Header.Get("Content-Type"),
			contentEncoding: r.Header.Get("Content-Encoding"), acceptEncoding: r.Header.Get("Accept-Encoding"),
			jsonLength: r.Header.Get(HeaderLength), key: r.Header.Get(HeaderKey), connectionClose: r.Close,
			requestID: r.Header.Get("X-Request-Id"), trace: traceContext(r.Header), token: auth.Bearer(r.Header.Get("Authorization")),
		}
		if h != want {
			t.Errorf("%q\ngot  %+v\nwant %+v", text, h, want)
		}
	})
}

func TestCommonHeadsTakeFastPath(t *testing.T) {
	for _, text := range heads {
		if !new(requestHead).parse([]byte(text)) {
			t.Errorf("the fast path rejected %q", text)
		}
	}
}
