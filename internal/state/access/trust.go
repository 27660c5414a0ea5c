package access

import (
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/state/rules"
	"google.golang.org/protobuf/proto"
)

// OnlyTLS reports whether calls from other machines must be encrypted.
func (dir Directory) OnlyTLS() bool { return dir.state.Access.GetTlsOnly() }

// RequireTLS makes encryption mandatory for calls from other machines.
func (c Change) RequireTLS() { c.edit().TlsOnly = true }

// The phases of a rotation of the cluster secret; see weirv1.SecretRotation. ForgetSecret completes it.
const (
	LearnSecret = 1 + iota
	ShowSecret
	ForgetSecret
)

// Rotation returns the last rotation of the cluster secret, which may be in progress, or nil if there was none.
func (dir Directory) Rotation() *weirv1.SecretRotation {
	return proto.CloneOf(dir.state.GetAccess().GetRotation())
}

// ChangeTrust makes TLS mandatory, or advances the rotation of the cluster secret by one phase.
func (c Change) ChangeTrust(request *weirv1.TrustChange) error {
	if request.GetTlsOnly() {
		c.RequireTLS()
	}
	next := request.GetRotation()
	if next == nil {
		return nil
	}
	current := c.state.GetAccess().GetRotation()
	mayBegin := current == nil || current.Step == ForgetSecret && current.To == next.From
	switch {
	case next.Step == LearnSecret && mayBegin && next.To != next.From && len(next.Sealed) > 0:
		next.BeganAt, next.LastRunNumber = c.Timestamp(), 0
		c.edit().Rotation = next
	case current != nil && next.To == current.To && next.Step == current.Step+1 && next.Step <= ForgetSecret:
		rotation := c.edit().Rotation
		if rotation.Step = next.Step; next.Step == ShowSecret {
			rotation.LastRunNumber = c.state.LastRunNumber
		}
		if next.Step == ForgetSecret {
			rotation.Sealed = nil
		}
	default:
		return fmt.Errorf("%w: the rotation of the cluster secret is in a different phase", rules.ErrStale)
	}
	return nil
}
