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
	// maxAssignmentBytes bounds a refusal: some thousand tasks.
	maxAssignmentBytes = 1 << 20
	countBytes         = 4 + 8
	maxCountsBytes     = 1 << 20
	// maxRowBytes bounds the rows of a table in one answer. With the dense values they fit into a frame.
	maxRowBytes = wire.MaxPayloadBytes / 2
)

// prove shows that a task knows the secret of its gang, without showing the secret.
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
