package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/blob"
)

// spool holds the bodies of uploads in progress. When its disk space is used up, further large uploads wait.
type spool struct {
	limit int64
	space *semaphore.Weighted // in bytes
}

func newSpool(limit int64) spool {
	limit = cmp.Or(limit, math.MaxInt64)
	return spool{limit, semaphore.NewWeighted(limit)}
}

// readBody returns the body of a request, which is valid until release is called. A large body is a memory-mapped
// temporary file, whose pages the kernel can reclaim.
func (s spool) readBody(r *http.Request) (body []byte, release func(), err error) {
	size := r.ContentLength
	switch {
	case size < 0:
		return nil, nil, errors.New("the request has no Content-Length")
	case size <= blockBytes:
		body = blob.GetBuffer(size)
		_, err = io.ReadFull(r.Body, body)
		return body, func() { blob.Recycle(body) }, err
	case size > s.limit:
		return nil, nil, fmt.Errorf("its %d bytes exceed the ephemeral-storage limit of the container weir-proxy, which is %d bytes; "+
			"raise the limit in the pod template", size, s.limit)
	}
	if err := s.space.Acquire(r.Context(), size); err != nil {
		return nil, nil, err
	}
	body, err = mapToFile(r.Body, size)
	if err != nil {
		s.space.Release(size)
		return nil, nil, err
	}
	return body, func() {
		_ = unix.Munmap(body) // It cannot fail for a valid mapping.
		s.space.Release(size)
	}, nil
}

// mapToFile copies size bytes into a temporary file, and maps it. The file has no name, so unmapping it frees its space.
func mapToFile(from io.Reader, size int64) ([]byte, error) {
	file, err := os.CreateTemp("", "upload-")
	if err != nil {
		return nil, err
	}
	defer file.Close() // The mapping outlives it.
	if err := os.Remove(file.Name()); err != nil {
		return nil, err
	}
	if _, err := io.CopyN(file, from, size); err != nil {
		return nil, err
	}
	return unix.Mmap(int(file.Fd()), 0, int(size), unix.PROT_READ, unix.MAP_SHARED)
}
