package front

import (
	"bytes"
	"math"
	"strings"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/auth"
	"github.com/weir-ml/weir/serve/requestid"
)

// requestHead holds the request line and the relevant headers of an HTTP/1.1 request.
type requestHead struct {
	method, path                                 string // path excludes the query
	length                                       int64  // Content-Length
	contentType, contentEncoding, acceptEncoding string
	jsonLength, key, token                       string
	requestID                                    string
	trace                                        protocol.TraceContext
	connectionClose                              bool // the client sent "Connection: close"
}

// The bytes that the fast path allows in a path, a header name and a host name.
var (
	pathBytes = newByteSet("!$&'()*+,-./:;=@_~")
	nameBytes = newByteSet("!#$%&'*+-.^_`|~")
	hostBytes = newByteSet(".:-_[]")
)

type byteSet [256]bool

func newByteSet(extra string) (set byteSet) {
	for c := range set {
		b := byte(c)
		set[c] = (b >= '0' && b <= '9') || (b >= 'a' && b <= 'z') || (b >= 'A' && b <= 'Z') || strings.IndexByte(extra, b) >= 0
	}
	return set
}

func (set *byteSet) has(text []byte) bool {
	for _, b := range text {
		if !set[b] {
			return false
		}
	}
	return true
}

var (
	lineEnd       = []byte("\r\n")
	methods       = map[string]string{"GET": "GET", "POST": "POST"}
	versionSuffix = []byte(" HTTP/1.1")
)

// parse parses a request head without its final blank line. It returns false for anything unusual, valid or not, which
// the caller leaves to net/http.
func (h *requestHead) parse(text []byte) bool {
	line, rest, _ := bytes.Cut(text, lineEnd)
	line, ok := bytes.CutSuffix(line, versionSuffix)
	method, path, _ := bytes.Cut(line, []byte{' '})
	path, query, _ := bytes.Cut(path, []byte{'?'})
	known := methods[string(method)]
	isPlainPath := len(path) > 0 && path[0] == '/' && !bytes.HasPrefix(path, []byte("//")) && pathBytes.has(path)
	if !ok || known == "" || !isPlainPath || !isPrintable(query) { // Unlike net/http, releases accept a space in the unused query.
		return false
	}
	*h = requestHead{method: known, path: string(path), length: -1}
	hasHost, authorization := false, ""
	for ok && len(rest) > 0 {
		line, rest, _ = bytes.Cut(rest, lineEnd)
		name, value, found := bytes.Cut(line, []byte{':'})
		value = bytes.Trim(value, " \t")
		if !found || len(name) == 0 || !nameBytes.has(name) || !isPrintable(value) {
			return false
		}
		switch {
		case equalFold(name, "host"):
			if hasHost || len(value) == 0 || !hostBytes.has(value) {
				return false
			}
			hasHost = true
		case equalFold(name, "content-length"):
			if h.length >= 0 || !h.setLength(value) {
				return false
			}
		case equalFold(name, "connection"):
			if equalFold(value, "close") {
				h.connectionClose = true
			} else if !equalFold(value, "keep-alive") {
				return false
			}
		case equalFold(name, "transfer-encoding"), equalFold(name, "expect"), equalFold(name, "upgrade"), equalFold(name, "trailer"), equalFold(name, "te"):
			return false
		case equalFold(name, "content-type"):
			ok = setFirst(&h.contentType, value)
		case equalFold(name, "content-encoding"):
			ok = setFirst(&h.contentEncoding, value)
		case equalFold(name, "accept-encoding"):
			ok = setFirst(&h.acceptEncoding, value)
		case equalFold(name, HeaderLength):
			ok = setFirst(&h.jsonLength, value)
		case equalFold(name, HeaderKey):
			ok = setFirst(&h.key, value)
		case equalFold(name, requestid.Header):
			ok = setFirst(&h.requestID, value)
		case equalFold(name, headerTraceParent):
			ok = setFirst(&h.trace.Parent, value)
		case equalFold(name, headerTraceState):
			if h.trace.State != "" { // Several must be joined.
				return false
			}
			ok = setFirst(&h.trace.State, value)
		case equalFold(name, "authorization"):
			ok = setFirst(&authorization, value)
		}
	}
	h.length, h.token = max(h.length, 0), auth.Bearer(authorization)
	return ok && hasHost
}

// setFirst keeps the first value of a repeated header, as http.Header.Get does. It returns false for an empty value,
// which a later one would replace.
func setFirst(field *string, value []byte) bool {
	if *field == "" {
		*field = string(value)
	}
	return len(value) > 0
}

// setLength parses a Content-Length that consists only of digits.
func (h *requestHead) setLength(digits []byte) bool {
	h.length = 0
	for _, d := range digits {
		if d < '0' || d > '9' || h.length > math.MaxInt32 {
			return false
		}
		h.length = 10*h.length + int64(d-'0')
	}
	return len(digits) > 0
}

// equalFold reports whether text equals name, ignoring case.
func equalFold(text []byte, name string) bool {
	return len(text) == len(name) && strings.EqualFold(string(text), name)
}

// isPrintable reports whether value has only printable ASCII and tabs.
func isPrintable(value []byte) bool {
	for _, b := range value {
		if (b < ' ' && b != '\t') || b > '~' {
			return false
		}
	}
	return true
}
