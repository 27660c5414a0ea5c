// Package enroll enrolls a machine in a cluster and stores its identity.
//
// A machine uses an Invitation once. After that, a node authenticates with the identity stored in its identity
// directory and needs no token. Start with Join for nodes and Coordinator for coordinators.
package enroll

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/weir-ml/weir/internal/security/pki"
)

// Port is the default coordinator port.
const Port = "7070"

// Invitation is a join token together with the addresses of its cluster.
type Invitation struct {
	Token pki.Token
	// Addresses lists coordinators as host:port.
	Addresses []string
}

// ParseInvitation parses TOKEN@HOST:PORT. Several addresses may be given, separated by commas.
func ParseInvitation(text string) (Invitation, error) {
	token, list, _ := strings.Cut(strings.TrimSpace(text), "@")
	addresses := ParseAddresses(list)
	if len(addresses) == 0 {
		return Invitation{}, errors.New("expected TOKEN@HOST:PORT, as printed by 'weir node token'")
	}
	parsed, err := pki.ParseToken(token)
	if err != nil {
		return Invitation{}, fmt.Errorf("the token before the @ is incomplete (%w); copy the whole line that 'weir node token' prints", err)
	}
	return Invitation{Token: parsed, Addresses: addresses}, nil
}

// ParseAddresses parses a comma-separated list of HOST or HOST:PORT. The default port is Port.
func ParseAddresses(list string) (addresses []string) {
	for address := range strings.SplitSeq(list, ",") {
		address = strings.TrimSpace(address)
		if address == "" {
			continue
		}
		if _, _, err := net.SplitHostPort(address); err != nil {
			address = net.JoinHostPort(strings.Trim(address, "[]"), Port)
		}
		addresses = append(addresses, address)
	}
	return addresses
}

func (i Invitation) String() string { return i.Token.String() + "@" + strings.Join(i.Addresses, ",") }
