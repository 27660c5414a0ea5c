package traffic

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"time"

	"github.com/cespare/xxhash/v2"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Prediction identifies one prediction of a rollout. It is sent as a signed token in the Weir-Prediction header, and
// clients return the token with their feedback (J2).
type Prediction struct {
	Arm     Arm
	Version uint64
	Key     Key
	// Time is when the request was served, in whole microseconds. It distinguishes the predictions for one key.
	Time time.Time
}

// A token is the base64 encoding of these big-endian fields:
//
//	offset  bytes  meaning
//	     0      1  format 1, plus 0x10 for the Treatment arm and 0x20 for a random key
//	     1      8  hash of the rollout's id
//	     9      8  hash of the key
//	    17      7  Unix time in microseconds
//	    24      4  model version
//	    28      8  truncated HMAC-SHA256 of the preceding bytes, keyed by the rollout's secret
const (
	tokenFormat    = 1
	tokenTreatment = 0x10
	tokenRandom    = 0x20
	tokenSigned    = 28
	tokenBytes     = 36
	// TokenLength is the length of every token.
	TokenLength = tokenBytes / 3 * 4
)

// ErrToken is returned for a token that is malformed or has an invalid signature.
var ErrToken = errors.New("not a valid Weir-Prediction response header")

// Sign returns the token of a prediction.
func Sign(rollout *weirv1.Trial, p Prediction) string {
	var b [tokenBytes]byte
	b[0] = tokenFormat
	if p.Arm == Treatment {
		b[0] |= tokenTreatment
	}
	if p.Key.Random {
		b[0] |= tokenRandom
	}
	binary.BigEndian.PutUint64(b[1:], RolloutHash(rollout.GetId()))
	binary.BigEndian.PutUint64(b[9:], p.Key.Hash)
	micros := uint64(p.Time.UnixMicro())
	for i := range 7 {
		b[17+i] = byte(micros >> (8 * (6 - i)))
	}
	binary.BigEndian.PutUint32(b[24:], uint32(p.Version))
	copy(b[tokenSigned:], signature(rollout, b[:tokenSigned]))
	return base64.RawURLEncoding.EncodeToString(b[:])
}

func signature(rollout *weirv1.Trial, content []byte) []byte {
	h := hmac.New(sha256.New, rollout.GetSecret())
	_, _ = h.Write(content) // Writing to a hash cannot fail.
	return h.Sum(nil)[:tokenBytes-tokenSigned]
}

// RolloutHash returns the hash that identifies a rollout in tokens.
func RolloutHash(id string) uint64 { return xxhash.Sum64String(id) }

// TokenRollout returns the hash of the rollout that issued a token, so that the caller can look up its secret. It does
// not verify the token.
func TokenRollout(token string) (uint64, error) {
	b, err := decodeToken(token)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(b[1:]), nil
}

func decodeToken(token string) (b [tokenBytes]byte, err error) {
	if len(token) != TokenLength {
		return b, ErrToken
	}
	if n, err := base64.RawURLEncoding.Decode(b[:], []byte(token)); err != nil || n != tokenBytes || b[0]&0xf != tokenFormat {
		return b, ErrToken
	}
	return b, nil
}

// Verify checks a token's signature with the rollout's secret and decodes it.
func Verify(rollout *weirv1.Trial, token string) (Prediction, error) {
	b, err := decodeToken(token)
	if err != nil {
		return Prediction{}, err
	}
	if len(rollout.GetSecret()) == 0 || !hmac.Equal(signature(rollout, b[:tokenSigned]), b[tokenSigned:]) {
		return Prediction{}, ErrToken
	}
	var micros uint64
	for _, part := range b[17:24] {
		micros = micros<<8 | uint64(part)
	}
	p := Prediction{
		Version: uint64(binary.BigEndian.Uint32(b[24:])),
		Key:     Key{Hash: binary.BigEndian.Uint64(b[9:]), Random: b[0]&tokenRandom != 0},
		Time:    time.UnixMicro(int64(micros)).UTC(),
	}
	if b[0]&tokenTreatment != 0 {
		p.Arm = Treatment
	}
	return p, nil
}
