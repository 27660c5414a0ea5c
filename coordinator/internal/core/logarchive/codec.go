package logarchive

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/security/pki"
)

// objectFormat is the first byte of an object. It is followed by zstd-compressed content sealed with AES-256-GCM under
// a random nonce. The object's key is the additional data, so an object cannot be moved to another position or timeline.
const objectFormat = 1

const (
	// chunkBytes is the size of a snapshot part, and the size at which a segment is closed.
	chunkBytes = 8 << 20
	// maxObjectBytes exceeds a chunk plus the largest log entry.
	maxObjectBytes = 256 << 20
	// requestTimeout bounds one request of the shipper to the store.
	requestTimeout = 30 * time.Second
)

// errCorrupt marks an object that is missing or fails authentication, as opposed to a store that does not respond.
var errCorrupt = errors.New("missing or damaged")

// Key encrypts the objects of a stream.
type Key struct {
	name string
	gcm  cipher.AEAD
}

// KeyName returns the key name for the cluster with this authority. The name is not secret.
func KeyName(authority pki.Digest) string { return string(authority[:min(len(authority), 12)]) }

// NewKey derives the key from a cluster secret.
func NewKey(secret string) (*Key, error) {
	authority, err := pki.NewAuthority(secret)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(authority.Derive("log archive"))
	if err != nil {
		return nil, err
	}
	gcm, err := cipher.NewGCMWithRandomNonce(block)
	return &Key{KeyName(authority.Digest()), gcm}, err
}

// Name returns the key's name in the store.
func (k *Key) Name() string { return k.name }

// put stores an object and returns its size.
func (k *Key) put(ctx context.Context, store blob.Store, key string, content []byte) (int64, error) {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithLowerEncoderMem(true), zstd.WithWindowSize(1<<20))
	if err != nil {
		return 0, err
	}
	defer encoder.Close()
	sealed := k.gcm.Seal([]byte{objectFormat}, nil, encoder.EncodeAll(content, nil), []byte(key))
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return int64(len(sealed)), store.Put(ctx, key, sealed)
}

func (k *Key) get(ctx context.Context, store blob.Store, key string) ([]byte, error) {
	sealed, err := store.Get(ctx, key, maxObjectBytes)
	if blob.IsLost(err) || errors.Is(err, blob.ErrTooLarge) || (err == nil && (len(sealed) == 0 || sealed[0] != objectFormat)) {
		return nil, fmt.Errorf("%s: %w", key, errCorrupt)
	} else if err != nil {
		return nil, err
	}
	compressed, err := k.gcm.Open(nil, nil, sealed[1:], []byte(key))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, errCorrupt)
	}
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxObjectBytes))
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	return decoder.DecodeAll(compressed, nil)
}

// manifest is the content of a snapshot object, as JSON.
type manifest struct {
	Parts int       `json:"parts"`
	Term  uint64    `json:"term"`
	Time  time.Time `json:"time"`
}

// A segment is the writer's Raft term, then for each command its index, its length and its bytes. Numbers are uvarints.
// Raft's own entries are left out.

func appendEntry(segment []byte, index uint64, data []byte) []byte {
	segment = binary.AppendUvarint(segment, index)
	segment = binary.AppendUvarint(segment, uint64(len(data)))
	return append(segment, data...)
}

func readSegment(segment []byte, visit func(index uint64, data []byte) error) (term uint64, err error) {
	malformed := false
	next := func() uint64 {
		value, n := binary.Uvarint(segment)
		segment, malformed = segment[max(n, 0):], malformed || n <= 0
		return value
	}
	term = next()
	for !malformed && len(segment) > 0 {
		index, length := next(), next()
		malformed = malformed || length > uint64(len(segment))
		if malformed {
			break
		}
		if err := visit(index, segment[:length]); err != nil {
			return 0, err
		}
		segment = segment[length:]
	}
	if malformed {
		return 0, errors.New("malformed segment")
	}
	return term, nil
}
