package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/weir-ml/weir/internal/host/checksum"
)

// Directories and buckets store a checksum in the metadata of each object, and every read verifies it (ST1). Objects of
// release 1.1.0 and earlier have none.

// IsLost reports whether err means that an object is missing or damaged.
func IsLost(err error) bool { return errors.Is(err, ErrNotFound) || errors.Is(err, ErrDamaged) }

// Remedy returns the advice for a missing or damaged object.
func Remedy(key string) string {
	const restore = "restore it from a copy of the store"
	switch kind, _, _ := strings.Cut(key, "/"); kind {
	case "objects":
		return "upload the file again, or run the step that produced it again"
	case "models":
		return "export or push the model again, or " + restore
	case "tables": // A chain of warm starts shares them, and cannot be trained again by one command.
		return "train again with 'weir submit FILE --fresh', or keep only the exported models with 'weir checkpoint rm RUN --keep-models', or " + restore
	case "checkpoints", "trainings":
		return "train again with 'weir submit FILE --fresh' and remove the damaged run, or " + restore
	case "results", "profiles", "decoded":
		return "nothing to do; it is a cache, which is rebuilt when it is needed"
	}
	return restore
}

// NotFound returns the error of Get for a missing object.
func NotFound(key string) error { return &LostError{Key: key, Cause: ErrNotFound} }

// Damaged returns the error for an object that fails a check.
func Damaged(key string, reason error) *LostError {
	return &LostError{Key: key, Cause: fmt.Errorf("%w: %w", ErrDamaged, reason)}
}

// LostError names a missing or damaged object, and the remedy.
type LostError struct {
	Key   string
	Cause error

	content []byte       // see Salvage
	want    checksum.Sum // see IsOriginal
}

func (e *LostError) Error() string {
	return fmt.Sprintf("blob: read %s: %v; %s", e.Key, e.Cause, Remedy(e.Key))
}

func (e *LostError) Unwrap() error { return e.Cause }

// Verified returns the results of Get for an object that was read with its checksum.
func Verified(key string, content []byte, sum checksum.Sum) ([]byte, error) {
	if !sum.Contradicts(content) {
		return content, nil
	}
	err := Damaged(key, checksum.ErrMismatch)
	err.content, err.want = content, sum
	return nil, err
}

// Salvage takes the results of Get, and accepts the content of a damaged object. It is for callers that have a check of
// their own, or that only look for references which must be kept.
func Salvage(content []byte, err error) ([]byte, error) {
	if lost, ok := errors.AsType[*LostError](err); ok && errors.Is(lost, ErrDamaged) {
		return lost.content, nil
	}
	return content, err
}

// IsOriginal reports whether err is about a damaged object that was written with this content.
func IsOriginal(err error, content []byte) bool {
	lost, ok := errors.AsType[*LostError](err)
	return ok && lost.want == checksum.Of(content)
}

// VerifiedStream returns the results of Stream for an object that was opened with its checksum.
func VerifiedStream(key string, content io.ReadCloser, size int64, sum checksum.Sum) (io.ReadCloser, int64, error) {
	switch {
	case sum == "":
		return content, size, nil
	case size == 0 && sum.Contradicts(nil): // The caller has no reason to read.
		return nil, 0, errors.Join(Damaged(key, checksum.ErrMismatch), content.Close())
	}
	return &verifier{ReadCloser: content, key: key, remaining: size, want: sum}, size, nil
}

// verifier withholds the last bytes of a damaged object, so that a caller notices the damage without reading to io.EOF.
type verifier struct {
	io.ReadCloser
	key       string
	remaining int64
	hash      checksum.Hash
	want      checksum.Sum
}

func (v *verifier) Read(p []byte) (int, error) {
	n, err := v.ReadCloser.Read(p)
	_, _ = v.hash.Write(p[:n]) // never fails
	v.remaining -= int64(n)
	if (v.remaining <= 0 || err == io.EOF) && v.hash.Sum() != v.want {
		return 0, Damaged(v.key, checksum.ErrMismatch)
	}
	return n, err
}

// Verify checks an object against its checksum, and reports whether it has one. store must be a Streamer.
func Verify(ctx context.Context, store Store, key string) (hasChecksum bool, err error) {
	content, _, err := Stream(ctx, store, key, math.MaxInt64)
	if err != nil {
		return false, err
	}
	defer content.Close() // read-only
	if _, hasChecksum = content.(*verifier); hasChecksum {
		_, err = io.Copy(io.Discard, content)
	}
	return hasChecksum, err
}
