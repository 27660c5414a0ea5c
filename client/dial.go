package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/login"
)

// DialConfig selects a cluster and a team. The zero value makes the same choice as the weir command: the current cluster
// of 'weir login' or 'weir dev', unless WEIR_ADDR and WEIR_TOKEN override it.
type DialConfig struct {
	// Cluster is the name of a cluster that 'weir login' has saved. WEIR_ADDR and WEIR_TOKEN do not override it.
	Cluster string
	// Addresses are the host:port addresses of one or more coordinators. They require Token, because a saved token is
	// not sent to them, and cannot be combined with Cluster.
	Addresses []string
	// Token replaces the token of the saved login.
	Token string
	// Team is the team that calls act for, as with --team. The default is WEIR_TEAM.
	Team string
}

// Conn is a connection to a cluster's Control API. It is safe for concurrent use.
//
// Calls go to the leader. A unary call is retried across leader changes until its context is done, so set a deadline. If
// a request has a RequestId field, set it to make the call idempotent. A stream fails with the gRPC code Unavailable when
// the leader changes, and the caller must reopen it.
type Conn struct {
	weirv1.ControlClient
	client *control.Client
}

// Dial connects to a cluster, and returns when its leader has accepted the token. It waits up to ten seconds for a
// leader, but not for a cluster whose coordinators are all down. ctx applies only to connecting.
//
// Like the weir command, Dial updates the saved login if the coordinators' addresses have changed.
func Dial(ctx context.Context, cfg DialConfig) (*Conn, error) {
	cluster, err := cfg.resolve()
	if err != nil {
		return nil, err
	}
	cluster.Token = cmp.Or(cfg.Token, cluster.Token)
	client, err := cluster.Connect(ctx, io.Discard)
	if err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	return &Conn{weirv1.NewControlClient(teamConn{client.Conn(), cmp.Or(cfg.Team, os.Getenv("WEIR_TEAM"))}), client}, nil
}

// Close closes the connection. Calls in progress fail.
func (c *Conn) Close() error { return c.client.Close() }

// resolve returns the cluster that cfg selects.
func (cfg DialConfig) resolve() (login.Cluster, error) {
	switch {
	case len(cfg.Addresses) > 0 && (cfg.Token == "" || cfg.Cluster != ""):
		return login.Cluster{}, errors.New("client: Addresses requires Token and cannot be combined with Cluster")
	case len(cfg.Addresses) > 0:
		return login.Cluster{Addresses: cfg.Addresses}, nil
	case cfg.Cluster == "":
		return login.Load()
	}
	saved, err := login.Saved()
	if _, found := saved[cfg.Cluster]; !found && err == nil {
		err = fmt.Errorf("client: cluster %q is not saved; 'weir login' lists the saved clusters", cfg.Cluster)
	}
	return saved[cfg.Cluster], err
}

// teamConn makes every call on behalf of a team. It also requests complete values, which the coordinators otherwise
// abbreviate for display.
type teamConn struct {
	conn grpc.ClientConnInterface
	team string
}

func (c teamConn) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	return c.conn.Invoke(control.WithTeam(control.WithFullValues(ctx), c.team), method, request, response, options...)
}

func (c teamConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	return c.conn.NewStream(control.WithTeam(control.WithFullValues(ctx), c.team), desc, method, options...)
}
