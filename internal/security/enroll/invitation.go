// Package enroll enrolls a machine in a cluster and stores its identity.
//
// Whoever has an Invitation enters with it once. A node keeps an identity in a folder of its own from then on, and needs no token any more.
// Start with Node, and with Coordinator for machines that shall be one.
package enroll

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/weir-ml/weir/internal/security/pki"
)

// Port is that of coordinators where nothing else is said.
const Port = "7070"

// Invitation is a token with the place where it counts.
type Invitation struct {
	Token pki.Token
	// Addresses of coordinators, host:port.
	Addresses []string
}

// ParseInvitation reads TOKEN@HOST:PORT. There may be several places, with commas between them.
func ParseInvitation(text string) (Invitation, error) {
	token, places, ok := strings.Cut(strings.TrimSpace(text), "@")
	if !ok || places == "" {
		return Invitation{}, errors.New("expected TOKEN@HOST:PORT, as printed by 'weir node token'")
	}
	parsed, err := pki.ParseToken(token)
	if err != nil {
		return Invitation{}, fmt.Errorf("the token before the @ is incomplete (%w); copy the whole line that 'weir node token' prints", err)
	}
	invitation := Invitation{Token: parsed}
	for place := range strings.SplitSeq(places, ",") {
		if _, _, err := net.SplitHostPort(place); err != nil {
			place = net.JoinHostPort(strings.Trim(place, "[]"), Port)
		}
		invitation.Addresses = append(invitation.Addresses, place)
	}
	return invitation, nil
}

func (i Invitation) String() string { return i.Token.String() + "@" + strings.Join(i.Addresses, ",") }
