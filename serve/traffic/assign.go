package traffic

import (
	"encoding/binary"
	"math"

	"github.com/cespare/xxhash/v2"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Arm is one of the two groups of a rollout.
type Arm uint8

// The arms.
const (
	Control   Arm = iota // the current version
	Treatment            // the candidate
)

// FullShare is the number of buckets into which keys are hashed. A rollout's share is a number of buckets.
const FullShare = 10_000

// Share converts a fraction from 0 to 1 to a number of buckets out of FullShare.
func Share(share float64) uint32 { return uint32(math.Round(min(max(share, 0), 1) * FullShare)) }

// Key is the hashed routing key of a request, such as a user or session. Equal keys get the same version.
type Key struct {
	Hash uint64
	// Random is set for a key that was generated for a single request, because the client sent none.
	Random bool
}

// NewKey hashes a routing key. The hash is salted with the rollout's id and secret, so it differs between rollouts and
// does not reveal the key.
func NewKey(rollout *weirv1.Trial, name string) Key {
	var d xxhash.Digest
	d.Reset()
	for _, part := range []string{rollout.GetId(), string(rollout.GetSecret())} {
		var length [4]byte
		binary.LittleEndian.PutUint32(length[:], uint32(len(part)))
		_, _ = d.Write(length[:]) // Writing to a hash cannot fail.
		_, _ = d.WriteString(part)
	}
	_, _ = d.WriteString(name)
	return Key{Hash: d.Sum64()}
}

// RandomKey returns the Key for a request without a routing key.
func RandomKey(random uint64) Key { return Key{Hash: random, Random: true} }

// Assign returns the arm of a key (J1). Raising the rollout's share only moves keys to the candidate, and lowering it
// moves the same keys back.
func Assign(rollout *weirv1.Trial, key Key) Arm {
	if key.Hash%FullShare < uint64(rollout.GetShare()) {
		return Treatment
	}
	return Control
}
