package coordinator

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/httpapi"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/telemetry"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// arrival is how somebody has come to the port for people and agents.
type arrival struct {
	// here is set for callers on this machine, and secure for connections by TLS.
	here, secure bool
	// who is the holder of the certificate that was shown; empty without one of this cluster.
	who pki.Identity
}

// guest is a connection with its arrival.
type guest struct {
	net.Conn
	arrival
}

// AuthType implements credentials.AuthInfo.
func (arrival) AuthType() string { return "weir" }

type arrivalKey struct{}

// arrivalOf returns how a call has come, be it by gRPC or by HTTP. The zero value is that of a stranger in clear.
func arrivalOf(ctx context.Context) arrival {
	if a, ok := ctx.Value(arrivalKey{}).(arrival); ok {
		return a
	}
	if p, ok := peer.FromContext(ctx); ok {
		if a, ok := p.AuthInfo.(arrival); ok {
			return a
		}
	}
	return arrival{}
}

// arrivals lets gRPC know how its connections have come. The doorway has seen to their safety.
type arrivals struct {
	credentials.TransportCredentials
}

func (arrivals) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if g, ok := conn.(*guest); ok {
		return conn, g.arrival, nil
	}
	return conn, arrival{}, nil
}

func (arrivals) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "weir"}
}

func (a arrivals) Clone() credentials.TransportCredentials { return a }

// onlyTLS is what people in clear are told.
const onlyTLS = "this cluster requires TLS; use a client of the same release as the coordinators"

// tooOpen reports whether a call must be refused for having come in clear over the network.
func (c *Coordinator) tooOpen(a arrival) bool {
	return !a.here && !a.secure && c.onlyTLS()
}

// unknown refuses somebody whom the state does not have. One that does not lead may not have heard yet, and sends them to the leader.
func (c *Coordinator) unknown(why string) error {
	if c.opened.Load() && c.currentTerm() == nil {
		return c.notLeader()
	}
	return status.Error(codes.Unauthenticated, why)
}

// certified returns who calls by a certificate. That of a node counts as long as the cluster has it on its list.
func (c *Coordinator) certified(a arrival) (identity, error) {
	switch a.who.Role {
	case pki.Coordinator:
		return identity{role: roleCoordinator, expired: a.who.Expired}, nil
	case pki.Node:
		var member *weirv1.JoinedMachine
		c.store.view(func(m *state.Machine) { member = m.Member(string(pki.Node), a.who.Name) })
		if member.GetKey() != string(a.who.Key) {
			if readmitted, err := c.readmit(a.who); err != nil {
				return identity{}, err
			} else if !readmitted {
				return identity{}, c.unknown(fmt.Sprintf("node %s was removed from this cluster", a.who.Name))
			}
		}
		return identity{role: roleNode, node: a.who.Name, expired: a.who.Expired}, nil
	}
	return identity{}, status.Error(codes.Unauthenticated, "a token is required")
}

// keepSafe refuses requests in clear from other machines, and leads browsers to the safe address.
func (c *Coordinator) keepSafe(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !c.tooOpen(arrivalOf(r.Context())):
			next.ServeHTTP(w, r)
		case r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept"), "text/html"):
			http.Redirect(w, r, "https://"+r.Host+r.URL.RequestURI(), http.StatusTemporaryRedirect)
		default:
			httpapi.Refuse(w, http.StatusUpgradeRequired, "encryption_required",
				"this cluster requires TLS; use https://"+r.Host+" with the certificate from 'weir api --certificate'")
		}
	})
}

// Guard lets those look at this process who may look at the cluster.
func (c *Coordinator) Guard() *telemetry.Guard {
	return &telemetry.Guard{Certificate: c.papers.show, May: func(_ context.Context, token string) error {
		who, ok := c.identify(token, time.Now())
		if !ok || who.role != rolePerson {
			return errors.New("the token is not valid in this cluster")
		}
		return who.caller.LacksOverCluster(rbac.Viewer)
	}}
}
