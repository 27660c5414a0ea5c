package state

import (
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/proto"
)

// setCoordinators records coordinators, and the settings with which a cluster is founded. Those need no rule, because
// earlier releases never set them.
func (c change) setCoordinators(founding *weirv1.Coordinators) error {
	c.recordFounding(founding)
	if founding.GetTlsOnly() {
		c.access().TlsOnly = true
	}
	return c.putCoordinators(founding.GetCoordinators())
}

// OnlyTLS reports whether calls from other machines must be encrypted.
func (m *Machine) OnlyTLS() bool { return m.state.Access.GetTlsOnly() }

// Rotation returns the last rotation of the cluster secret, which may be in progress, or nil if there was none.
func (m *Machine) Rotation() *weirv1.SecretRotation {
	return proto.CloneOf(m.state.GetAccess().GetRotation())
}

// The phases of a rotation of the cluster secret; see weirv1.SecretRotation. ForgetSecret completes it.
const (
	LearnSecret = 1 + iota
	ShowSecret
	ForgetSecret
)

// changeTrust makes TLS mandatory, or advances the rotation of the cluster secret by one phase.
func (c change) changeTrust(request *weirv1.TrustChange) error {
	if request.GetTlsOnly() {
		c.access().TlsOnly = true
	}
	next := request.GetRotation()
	if next == nil {
		return nil
	}
	current := c.state.GetAccess().GetRotation()
	switch {
	case next.Step == LearnSecret && (current == nil || current.Step == ForgetSecret && current.To == next.From) && next.To != next.From && len(next.Sealed) > 0:
		next.BeganAt, next.LastRunNumber = c.timestamp(), 0
		c.access().Rotation = next
	case current != nil && next.To == current.To && next.Step == current.Step+1 && next.Step <= ForgetSecret:
		rotation := c.access().Rotation
		if rotation.Step = next.Step; next.Step == ShowSecret {
			rotation.LastRunNumber = c.state.LastRunNumber
		}
		if next.Step == ForgetSecret {
			rotation.Sealed = nil
		}
	default:
		return fmt.Errorf("%w: the rotation of the cluster secret is in a different phase", ErrStale)
	}
	return nil
}
