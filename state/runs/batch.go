package runs

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

// A batch is a zstd-compressed weirv1.RunBatch, stored as "runs/<number>-<digest>", where digest is the hexadecimal
// SHA-256 of the object. Each batch contains the digest of its predecessor, which forms a hash chain (A2). A leader
// change can leave two batches with the same number; the next batch references the valid one.

const (
	keyPrefix = "runs/"
	// maxBatchBytes limits the uncompressed size of a batch, and thus the memory that a corrupt batch can make a reader
	// allocate.
	maxBatchBytes = 256 << 20
)

// errLost marks a batch that is missing or corrupt in the store. The other batches remain usable.
var errLost = errors.New("records are lost")

// Head identifies a batch and, through the hash chain, all its predecessors. The zero value is an empty archive.
type Head struct {
	// Number starts at 1.
	Number uint64
	Digest string
}

// Key returns the key of the batch in the blob store.
func (h Head) Key() string { return fmt.Sprintf("%s%012d-%s", keyPrefix, h.Number, h.Digest) }

// parseKey is the inverse of Head.Key.
func parseKey(key string) (h Head, ok bool) {
	number, digest, ok := strings.Cut(strings.TrimPrefix(key, keyPrefix), "-")
	n, err := strconv.ParseUint(number, 10, 64)
	return Head{n, digest}, ok && err == nil && len(digest) == 2*sha256.Size
}

// Write stores records as the successor of the batch prev, and returns the new head. The batch becomes part of the
// archive only when the replicated state references it.
func (a *Archive) Write(ctx context.Context, prev Head, records []*weirv1.RunRecord) (Head, error) {
	return a.append(ctx, prev, &weirv1.RunBatch{Records: records})
}

// append stores batch as the successor of prev.
func (a *Archive) append(ctx context.Context, prev Head, batch *weirv1.RunBatch) (Head, error) {
	batch.Number, batch.Previous = prev.Number+1, prev.Digest
	content, err := proto.Marshal(batch)
	if err != nil {
		return Head{}, fmt.Errorf("runs: encode batch %d: %w", prev.Number+1, err)
	}
	// The default window makes the encoder allocate 16 MiB per batch. Similar records are adjacent, so a large window
	// gains little.
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return Head{}, fmt.Errorf("runs: compress batch %d: %w", prev.Number+1, err)
	}
	defer encoder.Close()
	content = encoder.EncodeAll(content, nil)
	sum := sha256.Sum256(content)
	head := Head{prev.Number + 1, hex.EncodeToString(sum[:])}
	if _, err := a.store.Create(ctx, head.Key(), content); err != nil {
		return Head{}, fmt.Errorf("runs: %w", err)
	}
	return head, nil
}

// read reads a batch and verifies its digest.
func (a *Archive) read(ctx context.Context, h Head) (*weirv1.RunBatch, error) {
	content, err := a.store.Get(ctx, h.Key(), maxBatchBytes)
	if blob.IsLost(err) {
		return nil, fmt.Errorf("runs: %w: %w", errLost, err)
	}
	if err != nil {
		return nil, fmt.Errorf("runs: %w", err)
	}
	if sum := sha256.Sum256(content); hex.EncodeToString(sum[:]) != h.Digest {
		return nil, fmt.Errorf("runs: %w: %w", errLost, blob.Damaged(h.Key(), errors.New("digest mismatch")))
	}
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxBatchBytes))
	if err != nil {
		return nil, fmt.Errorf("runs: %w", err)
	}
	defer decoder.Close()
	if content, err = decoder.DecodeAll(content, nil); err != nil {
		return nil, fmt.Errorf("runs: %s: %w", h.Key(), err)
	}
	batch := new(weirv1.RunBatch)
	if err := proto.Unmarshal(content, batch); err != nil {
		return nil, fmt.Errorf("runs: %s: %w", h.Key(), err)
	}
	if batch.Number != h.Number {
		return nil, fmt.Errorf("runs: %s has batch %d", h.Key(), batch.Number)
	}
	return batch, nil
}

// chain returns the heads in the range (prev, until], oldest first. It reads a batch only if the listing does not
// identify its predecessor.
func (a *Archive) chain(ctx context.Context, prev, until Head) ([]Head, error) {
	if until.Number == prev.Number+1 {
		return []Head{until}, nil
	}
	objects, err := a.store.List(ctx, keyPrefix)
	if err != nil {
		return nil, fmt.Errorf("runs: %w", err)
	}
	stored := make(map[uint64][]Head)
	for _, object := range objects {
		if h, ok := parseKey(object.Key); ok {
			stored[h.Number] = append(stored[h.Number], h)
		}
	}
	heads := make([]Head, until.Number-prev.Number)
	for next := until; ; {
		heads[next.Number-prev.Number-1] = next
		number := next.Number - 1
		if number == prev.Number {
			return heads, nil
		}
		if candidates := stored[number]; len(candidates) == 1 {
			next = candidates[0]
			continue
		}
		batch, err := a.read(ctx, next)
		if err != nil {
			return nil, err
		}
		next = Head{number, batch.Previous}
	}
}

// ScanAfter visits the runs in all stored batches with a number above after, whether or not a state refers to them.
// It calls removed with the number of each run that has a tombstone in those batches.
// Damaged batches are skipped.
func ScanAfter(ctx context.Context, store blob.Store, after uint64, visit func(*weirv1.Run), removed func(number uint64)) error {
	objects, err := store.List(ctx, keyPrefix)
	if err != nil {
		return fmt.Errorf("runs: %w", err)
	}
	a := &Archive{archive: &archive{store: store}}
	for _, object := range objects {
		head, ok := parseKey(object.Key)
		if !ok || head.Number <= after {
			continue
		}
		batch, err := a.read(ctx, head)
		if err != nil && !errors.Is(err, errLost) {
			return err
		}
		for _, record := range batch.GetRecords() {
			visit(record.GetRun())
		}
		for _, tombstone := range batch.GetRemoved() {
			removed(tombstone.GetNumber())
		}
	}
	return nil
}
