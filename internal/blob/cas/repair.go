package cas

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait/readahead"
)

// SuspectPrefix has an empty marker for each object in which a reader has found damage. Storing known content costs no
// read, unless the object is a suspect: it is then verified, and replaced if necessary (ST2). A wrong marker is harmless.
const SuspectPrefix = "suspects/"

// Suspect marks an object, so that the next upload of its content repairs it.
func (s Store) Suspect(ctx context.Context, digest string) {
	_ = s.blobs.Put(ctx, SuspectPrefix+digest, nil) // Otherwise the next reader marks it.
}

// noteDamage marks an object if err reports that it is damaged, and returns err.
func (s Store) noteDamage(ctx context.Context, digest string, err error) error {
	if errors.Is(err, ErrDamaged) {
		s.Suspect(ctx, digest)
	}
	return err
}

func damaged(digest, format string, args ...any) error {
	return blob.Damaged(Prefix+digest, fmt.Errorf(format, args...))
}

// Unusable is like Missing, but also returns the objects that are known to be damaged.
func (s Store) Unusable(ctx context.Context, digests []string) (unusable []string, err error) {
	return selectDigests(ctx, digests, func(ctx context.Context, digest string) (bool, error) {
		if exists, err := s.blobs.Touch(ctx, Prefix+digest); !exists {
			return true, err
		}
		return s.needsRepair(ctx, digest)
	})
}

// needsRepair reports whether an object is a suspect, and really damaged. It clears the marker of an intact one.
func (s Store) needsRepair(ctx context.Context, digest string) (bool, error) {
	if isSuspect, err := s.blobs.Touch(ctx, SuspectPrefix+digest); !isSuspect {
		return false, err
	}
	chunks, err := s.VerifyBlob(ctx, digest)
	if err == nil && len(chunks) > 0 {
		chunks, err = s.Unusable(ctx, chunks)
	}
	if blob.IsLost(err) || len(chunks) > 0 {
		return true, nil
	}
	if err == nil {
		_ = s.blobs.Delete(ctx, SuspectPrefix+digest) // Otherwise the next upload verifies it again.
	}
	return false, err
}

// VerifyBlob is like Verify, but returns the chunks of a large object instead of reading them.
func (s Store) VerifyBlob(ctx context.Context, digest string) (chunks []string, err error) {
	h, stored, err := s.read(ctx, digest)
	if err == nil && len(h.Chunks) == 0 {
		_, err = s.decodeLeaf(ctx, digest, h, stored)
	}
	return h.Chunks, err
}

// decodeLeaf is header.decodeLeaf for an object that was read from s.
func (s Store) decodeLeaf(ctx context.Context, digest string, h header, stored []byte) ([]byte, error) {
	content, err := h.decodeLeaf(digest, stored)
	return content, s.noteDamage(ctx, digest, err)
}

// sampleBlobs is how many blobs InspectSample reads.
const sampleBlobs = 4

// InspectSample looks for damage in the first few of some objects, so that a small upload repairs even what nobody has read.
func (s Store) InspectSample(ctx context.Context, digests []string) {
	_ = readahead.Each(ctx, min(len(digests), sampleBlobs), readahead.AtMost(ChunkBytes), func(ctx context.Context, i int) error {
		_, _, _ = s.read(ctx, digests[i]) // It marks what is damaged.
		return nil
	}) // It fails only if ctx ends.
}
