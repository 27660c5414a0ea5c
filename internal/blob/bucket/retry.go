package bucket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"sync/atomic"
	"time"

	"gocloud.dev/gcerrors"

	weirblob "github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
)

const (
	// An attempt times out after attemptTimeout plus the time to transfer its content at minBytesPerSecond. The SDK
	// alone would wait forever for a lost response.
	attemptTimeout    = 10 * time.Second
	minBytesPerSecond = 1 << 20
	// maxAttempts limits the attempts per call. Within each attempt, the SDK sends a failing request up to three times.
	maxAttempts = 4
	// outageTime is how long a call keeps trying after WaitOutOutages.
	outageTime = 90 * time.Second
)

var waitsOutOutages atomic.Bool

// WaitOutOutages makes every call of this process try for outageTime before it fails. It suits a task, which would lose
// its state, but not a process whose user waits for the error.
func WaitOutOutages() { waitsOutOutages.Store(true) }

// errTimeout is the cancellation cause of an attempt that timed out.
var errTimeout = errors.New("the request to the bucket timed out")

// attemptTimer cancels an attempt that makes no progress.
type attemptTimer struct{ *time.Timer }

func startAttemptTimer(cancel func()) attemptTimer {
	return attemptTimer{time.AfterFunc(attemptTimeout, cancel)}
}

// extend restarts the timeout, with extra time for transferring size bytes.
func (t attemptTimer) extend(size int64) {
	t.Reset(attemptTimeout + time.Duration(size/minBytesPerSecond)*time.Second)
}

// retry calls f with exponential backoff until it succeeds, fails permanently, has used up its attempts, or ctx is
// done. The context passed to f is canceled when the attempt times out. f calls extendDeadline to restart the timeout,
// with extra time for transferring size bytes.
func retry(ctx context.Context, f func(ctx context.Context, extendDeadline func(size int64)) error) error {
	pause := backoff.Exponential{Initial: 100 * time.Millisecond, Max: time.Second}
	for attempt, start := 1, time.Now(); ; attempt++ {
		attemptCtx, cancel := context.WithCancelCause(ctx)
		timer := startAttemptTimer(func() { cancel(errTimeout) })
		err := f(attemptCtx, timer.extend)
		timer.Stop()
		err = normalizeError(err)
		if err != nil && errors.Is(context.Cause(attemptCtx), errTimeout) {
			err = fmt.Errorf("%w: %w", errTimeout, err)
		}
		cancel(nil)
		if lacksCredentials(err) {
			return ErrNoCredentials
		}
		if err == nil || ctx.Err() != nil || isPermanent(err) {
			return diagnose(err)
		}
		if attempt >= maxAttempts && (!waitsOutOutages.Load() || time.Since(start) > outageTime) {
			return fmt.Errorf("%w: %w", weirblob.ErrUnavailable, err)
		}
		if attempt == maxAttempts {
			logger().Warn("the bucket is unavailable; retrying", "for", outageTime, "error", err)
		}
		if !wait.Sleep(ctx, pause.Delay(attempt)) {
			return errors.Join(ctx.Err(), err)
		}
	}
}

// isNotFound reports whether an error of retry means that the object or its bucket does not exist.
func isNotFound(err error) bool { return gcerrors.Code(err) == gcerrors.NotFound }

// isPermanent reports whether a retry would fail with the same error.
func isPermanent(err error) bool {
	switch gcerrors.Code(err) {
	case gcerrors.NotFound, gcerrors.PermissionDenied, gcerrors.InvalidArgument:
		return true
	}
	if errors.Is(err, weirblob.ErrTooLarge) || errors.Is(err, weirblob.ErrRefused) {
		return true
	}
	if s3Code(err) == "RequestTimeout" { // S3 reports a stalled connection with the status 400.
		return false
	}
	switch code := httpStatus(err); code {
	case http.StatusMovedPermanently, http.StatusNotImplemented:
		return true
	case http.StatusRequestTimeout, http.StatusTooManyRequests,
		http.StatusConflict,           // a concurrent write of the key is in progress
		http.StatusPreconditionFailed: // Create found no object after the conflict, so it was just deleted
		return false
	default:
		return 400 <= code && code < 500
	}
}

// httpStatus returns the status code of the response that caused err, or 0 if there was none.
func httpStatus(err error) int {
	var response interface{ HTTPStatusCode() int }
	if !errors.As(err, &response) {
		return 0
	}
	return response.HTTPStatusCode()
}

// friendlyError wraps an io/fs sentinel error with an actionable message.
type friendlyError struct {
	message string
	error
}

func (e *friendlyError) Error() string { return e.message }

func (e *friendlyError) Unwrap() error { return e.error }

// ErrNoCredentials is returned if neither the environment nor the AWS configuration files provide credentials. The
// errors of the other clouds wrap it.
var ErrNoCredentials error = &friendlyError{
	"no credentials for the bucket; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the environment", fs.ErrPermission,
}

// lacksCredentials reports whether err means that the SDK found no credentials. The SDK tries the EC2 instance metadata
// service last, and returns that service's error. Throttling and server errors from it do not count, since a retry may
// succeed.
func lacksCredentials(err error) bool {
	var operation interface {
		error
		Service() string
	}
	for errors.As(err, &operation) {
		err = errors.Unwrap(operation)
		if operation.Service() == "ec2imds" {
			code := httpStatus(err)
			return code != http.StatusTooManyRequests && code < 500
		}
	}
	return false
}

// errNoRegion is the first error of a process without any AWS configuration.
var errNoRegion = errors.New("the bucket's region is unknown; set AWS_REGION, or add ?region=NAME to the URL; " +
	"on EC2, " + metadataVariable + "=false takes the region and credentials from the instance role")

// IsAccessError reports whether an error means that this process is not configured for a bucket or that its credentials were
// rejected. A process with other credentials may succeed. It is false for errors of local files.
func IsAccessError(err error) bool {
	if errors.Is(err, errNoRegion) || gcerrors.Code(err) == gcerrors.PermissionDenied {
		return true
	}
	if friendly, ok := errors.AsType[*friendlyError](err); ok {
		return errors.Is(friendly, fs.ErrPermission)
	}
	code := httpStatus(err)
	return code == http.StatusUnauthorized || code == http.StatusForbidden
}
