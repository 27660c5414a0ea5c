package paramserver

import (
	"crypto/hmac"
	"crypto/sha256"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport/wire"
)

const (
	proofBytes   = sha256.Size
	maxTaskBytes = 1 << 10
	// maxAssignmentBytes bounds the payload of a refusal. It fits a few thousand tasks.
	maxAssignmentBytes = 1 << 20
	countBytes         = 4 + 8
	maxCountsBytes     = 1 << 20
	// maxRowBytes bounds the rows in one response, so that they fit in a frame with the dense values.
	maxRowBytes = wire.MaxPayloadBytes / 2
)

// prove returns an HMAC that proves that a task has the gang's secret without revealing it.
func prove(secret, nonce []byte, taskID string) []byte {
	mac := hmac.New(sha256.New, secret)
	mac.Write(nonce)
	mac.Write([]byte(taskID))
	return mac.Sum(nil)
}

// withoutSecret encodes an assignment for a refusal.
func withoutSecret(a *weirv1.Assignment) ([]byte, error) {
	public := proto.CloneOf(a)
	public.Secret = nil
	return proto.Marshal(public)
}
