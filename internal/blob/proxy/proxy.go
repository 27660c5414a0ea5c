// Package proxy gives a process without credentials access to a blob store and to buckets, through a Unix socket of a
// process that has them. The server offers whatever store and bucket policy it is given; package scope limits those.
// Start with Handler and Open.
//
// Both ends are the same binary, so the protocol has no version. Each call is a POST whose path is the operation and
// whose query has the arguments. Content is the raw body of the request or response; other results are JSON. A status
// other than 200 has a remoteError.
package proxy

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
)

// scheme starts the URL of a proxy. The socket's absolute path follows.
const scheme = "unix://"

// URL returns the store URL of the proxy that listens on a socket.
func URL(socket string) string { return scheme + socket }

// blockBytes is the most content that the server holds in memory for one call.
const blockBytes = 8 << 20

// objectInfo is the result of the operation "stat-object".
type objectInfo struct {
	Bytes    int64
	Modified time.Time
}

// sentinels are the errors that callers branch on.
var sentinels = []error{
	blob.ErrNotFound, blob.ErrDamaged, blob.ErrTooLarge, blob.ErrRefused, bucket.ErrNoCredentials, bucket.ErrChanged,
	fs.ErrNotExist, fs.ErrPermission, syscall.ENOSPC, syscall.EDQUOT,
}

// remoteError is an error from the server, with the information that errors.Is and errors.As need.
type remoteError struct {
	Message string
	// Wraps has the indexes of the sentinels that the error wraps.
	Wraps []int
	// Op and Path are set if the error wraps an *fs.PathError, whose own message is Cause.
	Op, Path, Cause string
}

func encodeError(err error) *remoteError {
	e := &remoteError{Message: err.Error()}
	for i, sentinel := range sentinels {
		if errors.Is(err, sentinel) {
			e.Wraps = append(e.Wraps, i)
		}
	}
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		e.Op, e.Path, e.Cause = pathErr.Op, pathErr.Path, pathErr.Err.Error()
	}
	return e
}

func (e *remoteError) Error() string { return e.Message }

func (e *remoteError) Is(target error) bool {
	return slices.Contains(e.Wraps, slices.Index(sentinels, target))
}

func (e *remoteError) Unwrap() error {
	if e.Op == "" {
		return nil
	}
	return &fs.PathError{Op: e.Op, Path: e.Path, Err: &remoteError{Message: e.Cause, Wraps: e.Wraps}}
}

// socketOf returns the socket of a store URL, and false if it is not the URL of a proxy.
func socketOf(storeURL string) (string, bool) { return strings.CutPrefix(storeURL, scheme) }
