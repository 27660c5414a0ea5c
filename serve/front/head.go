package front

import (
	"bytes"
	"math"
	"strings"

	"github.com/weir-ml/weir/internal/serve/auth"
)

// head is what a request of HTTP/1.1 says before its body.
type head struct {
	method, path                                 string // without a query
	length                                       int64  // of the body
	contentType, contentEncoding, acceptEncoding string
	jsonLength, key, token                       string
	closes                                       bool // the client wants no further request on this connection
}

// Bytes that may stand in the path of a plain request, in the name of a header, and in the name of a host.
var (
	pathBytes = newByteSet("!$&'()*+,-./:;=@_~")
	nameBytes = newByteSet("!#$%&'*+-.^_`|~")
	hostBytes = newByteSet(".:-_[]")
)

type byteSet [256]bool

func newByteSet(others string) (set byteSet) {
	for c := range set {
		b := byte(c)
		set[c] = b >= '0' && b <= '9' || b >= 'a' && b <= 'z' || b >= 'A' && b <= 'Z' || strings.IndexByte(others, b) >= 0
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
	lineEnd  = []byte("\r\n")
	methods  = map[string]string{"GET": "GET", "POST": "POST"}
	versions = []byte(" HTTP/1.1")
)

// parse reads the head of a request, up to the empty line. It reports false for all that is not as plain as clients usually write it,
// valid or not: package net/http knows all of that, and answers it.
func (h *head) parse(text []byte) bool {
	line, rest, _ := bytes.Cut(text, lineEnd)
	line, plain := bytes.CutSuffix(line, versions)
	method, path, _ := bytes.Cut(line, []byte{' '})
	path, _, _ = bytes.Cut(path, []byte{'?'})
	known := methods[string(method)]
	if !plain || known == "" || len(path) == 0 || path[0] != '/' || bytes.HasPrefix(path, []byte("//")) || !pathBytes.has(path) || !isText(line) {
		return false
	}
	*h = head{method: known, path: string(path), length: -1}
	hasHost := false
	for len(rest) > 0 {
		line, rest, _ = bytes.Cut(rest, lineEnd)
		name, value, found := bytes.Cut(line, []byte{':'})
		if value = bytes.Trim(value, " \t"); !found || len(name) == 0 || !nameBytes.has(name) || !isText(value) {
			return false
		}
		switch {
		case is(name, "host"):
			if hasHost || len(value) == 0 || !hostBytes.has(value) {
				return false
			}
			hasHost = true
		case is(name, "content-length"):
			if h.length >= 0 || !h.setLength(value) {
				return false
			}
		case is(name, "connection"):
			if h.closes = is(value, "close"); !h.closes && !is(value, "keep-alive") {
				return false
			}
		case is(name, "transfer-encoding"), is(name, "expect"), is(name, "upgrade"), is(name, "trailer"), is(name, "te"):
			return false
		case is(name, "content-type"):
			set(&h.contentType, value)
		case is(name, "content-encoding"):
			set(&h.contentEncoding, value)
		case is(name, "accept-encoding"):
			set(&h.acceptEncoding, value)
		case is(name, HeaderLength):
			set(&h.jsonLength, value)
		case is(name, HeaderKey):
			set(&h.key, value)
		case is(name, "authorization"):
			h.token = auth.Bearer(string(value))
		}
	}
	h.length = max(h.length, 0)
	return hasHost
}

// set takes the first value of a header, as http.Header.Get does.
func set(field *string, value []byte) {
	if *field == "" {
		*field = string(value)
	}
}

// setLength takes digits alone.
func (h *head) setLength(digits []byte) bool {
	h.length = 0
	for _, d := range digits {
		if d < '0' || d > '9' || h.length > math.MaxInt32 {
			return false
		}
		h.length = 10*h.length + int64(d-'0')
	}
	return len(digits) > 0
}

// is compares a text with a name, whatever the case of its letters.
func is(text []byte, name string) bool {
	return len(text) == len(name) && strings.EqualFold(string(text), name)
}

// isText reports whether a value has no control characters and nothing beyond ASCII.
func isText(value []byte) bool {
	for _, b := range value {
		if b < ' ' && b != '\t' || b > '~' {
			return false
		}
	}
	return true
}
