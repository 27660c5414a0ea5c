package protocol

import (
	"bytes"
	"io"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"
)

// decompressedBody returns the decompressed body. It fails if that exceeds maxBytes.
func (r *Request) decompressedBody(maxBytes int) ([]byte, error) {
	errTooLarge := func() error {
		return Errorf(codeTooLarge, "the request is larger than %d bytes; send fewer records per request", maxBytes)
	}
	var decompressed io.Reader
	var err error
	switch encoding := strings.ToLower(strings.TrimSpace(r.Header.ContentEncoding)); encoding {
	case "", "identity":
		if len(r.Body) > maxBytes {
			return nil, errTooLarge()
		}
		return r.Body, nil
	case "gzip", "x-gzip":
		decompressed, err = gzip.NewReader(bytes.NewReader(r.Body))
	case "deflate": // which means zlib, RFC 9110 §8.4.1.2
		decompressed, err = zlib.NewReader(bytes.NewReader(r.Body))
	default:
		return nil, Errorf(codeUnsupported, "Content-Encoding %q is not supported; use gzip, deflate or none", encoding)
	}
	var content []byte
	if err == nil {
		content, err = io.ReadAll(io.LimitReader(decompressed, int64(maxBytes)+1))
	}
	if len(content) > maxBytes {
		return nil, errTooLarge()
	}
	if err != nil {
		return nil, Errorf(codeBadRequest, "read the request: %v", err)
	}
	return content, nil
}

// minCompressedBytes is the smallest body size at which compression saves more than it costs.
const minCompressedBytes = 1024

// compress compresses the body if the Accept-Encoding value allows it.
func (a *Answer) compress(accepted string) {
	encoding := acceptedEncoding(accepted, len(a.Body))
	if encoding == "" {
		return
	}
	compressed := bytes.NewBuffer(make([]byte, 0, len(a.Body)/2))
	pool := &compressors[0]
	if encoding == "deflate" {
		pool = &compressors[1]
	}
	w := pool.Get().(compressor)
	defer pool.Put(w)
	w.Reset(compressed)
	_, _ = w.Write(a.Body) // Writing to memory cannot fail.
	_ = w.Close()
	a.Header.ContentEncoding, a.Body = encoding, compressed.Bytes()
}

// compressor is a gzip or zlib writer. Each holds about a megabyte, so they are pooled.
type compressor interface {
	io.WriteCloser
	Reset(w io.Writer)
}

// compressors pools gzip and zlib writers. They use the fastest level, because responses are small and latency matters.
var compressors = [2]sync.Pool{
	{New: func() any {
		w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // The level is valid.
		return w
	}},
	{New: func() any {
		w, _ := zlib.NewWriterLevel(nil, zlib.BestSpeed)
		return w
	}},
}

// acceptedEncoding chooses the encoding for a response of the given size, or "" for none.
func acceptedEncoding(accepted string, size int) string {
	if size < minCompressedBytes {
		return ""
	}
	for choice := range strings.SplitSeq(strings.ToLower(accepted), ",") {
		name, weight, _ := strings.Cut(strings.TrimSpace(choice), ";")
		name = strings.TrimSpace(name)
		if (name == "gzip" || name == "deflate") && strings.ReplaceAll(weight, " ", "") != "q=0" {
			return name
		}
	}
	return ""
}
