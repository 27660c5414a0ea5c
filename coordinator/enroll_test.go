package coordinator_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/control"
	joining "github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/test/memnet"
)

func TestMachinesEnrollWithJoinToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		for _, id := range []string{"c1", "c2", "c3"} {
			stop := start(t, network, id, "", coordinator.NewMemoryStorage())
			defer func() { _ = stop() }()
		}
		addresses := []string{"c1:1", "c2:1", "c3:1"}
		call := func(cfg control.Config, f func(ctx context.Context, client *control.Client) error) error {
			cfg.Addresses, cfg.Dial = addresses, network.Host("h1").Dial
			client, err := control.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			return f(ctx, client)
		}
		token := func(role string, ttl time.Duration) (value string) {
			if err := call(control.Config{Token: "secret"}, func(ctx context.Context, client *control.Client) error {
				response, err := client.Control().CreateJoinToken(ctx, &weirv1.CreateJoinTokenRequest{Role: role, Ttl: durationpb.New(ttl)})
				value = response.GetToken()
				return err
			}); err != nil {
				t.Fatal(err)
			}
			return value
		}
		listener, err := network.Listen("h1:9")
		if err != nil {
			t.Fatal(err)
		}
		probeServer := joining.StartProbeServer(listener)
		defer probeServer.Close()
		key, err := pki.NewKey()
		if err != nil {
			t.Fatal(err)
		}
		publicKey, err := x509.MarshalPKIXPublicKey(key.Public())
		if err != nil {
			t.Fatal(err)
		}
		enter := func(cfg control.Config, mutate func(*weirv1.EnterRequest)) (response *weirv1.EnterResponse, err error) {
			request := &weirv1.EnterRequest{
				Role: "node", Name: "h1", PublicKey: publicKey, Hosts: []string{"h1"}, Doors: []uint32{9}, Number: probeServer.Nonce, Ports: "9-99", Clock: timestamppb.Now(),
			}
			if mutate != nil {
				mutate(request)
			}
			err = call(cfg, func(ctx context.Context, client *control.Client) (err error) {
				response, err = weirv1.NewMachineServiceClient(client.Conn()).Enter(ctx, request)
				return err
			})
			return response, err
		}
		nodes, shortLived := token("node", time.Hour), token("node", time.Second)
		time.Sleep(2 * time.Second) // virtual time
		for _, c := range []struct {
			name, token, wantErr string
			code                 codes.Code
			mutate               func(*weirv1.EnterRequest)
		}{
			{"the ports are closed", nodes, "at h1:10: ", codes.FailedPrecondition, func(r *weirv1.EnterRequest) { r.Doors = []uint32{10} }},
			{"another machine has the address", nodes, "a different machine responded", codes.FailedPrecondition, func(r *weirv1.EnterRequest) { r.Number++ }},
			{"the clock is an hour behind", nodes, "1h0m0s behind", codes.FailedPrecondition, func(r *weirv1.EnterRequest) {
				r.Clock = timestamppb.New(time.Now().Add(-time.Hour))
			}},
			{"a coordinator uses a node token", nodes, "'weir node token --coordinator'", codes.FailedPrecondition, func(r *weirv1.EnterRequest) { r.Role = "coordinator" }},
			{"the name is invalid", nodes, "--name", codes.InvalidArgument, func(r *weirv1.EnterRequest) { r.Name = "a/b" }},
			{"the token has expired", shortLived, "expired", codes.Unauthenticated, nil},
			{"the token is mistyped", nodes + "x", "mistyped", codes.Unauthenticated, nil},
		} {
			if _, err := enter(control.Config{Token: c.token}, c.mutate); status.Code(err) != c.code || !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("%s: %v", c.name, err)
			}
		}
		first, err := enter(control.Config{Token: nodes}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if first.Host != "h1" || first.Secret != "" || len(first.Coordinators) != 3 || len(first.Authorities) != 1 {
			t.Errorf("unexpected response to a node: %v", first)
		}
		// From here on, the node authenticates with its certificate.
		withCert := control.Config{Keys: pki.NewKeyring(pki.Pins{pki.Digest(first.Authorities[0])}, &tls.Certificate{Certificate: first.Certificates, PrivateKey: key})}
		if _, err := enter(withCert, nil); err != nil {
			t.Errorf("rejoin: %v", err)
		}
		if _, err := enter(withCert, func(r *weirv1.EnterRequest) { r.Name = "h2" }); status.Code(err) != codes.PermissionDenied {
			t.Errorf("rejoin under another name: got %v, want PermissionDenied", err)
		}
		// A revoked token admits no other machine, but this one stays.
		if err := call(control.Config{Token: "secret"}, func(ctx context.Context, client *control.Client) error {
			listed, err := client.Control().ListTokens(ctx, &weirv1.ListTokensRequest{})
			if tokens := listed.GetJoinTokens(); len(tokens) != 1 || tokens[0].Hash != nil {
				t.Fatalf("got the join tokens %v (%v), want the valid one, without its hash", tokens, err)
			}
			_, err = client.Control().RemoveToken(ctx, &weirv1.RemoveTokenRequest{Id: listed.JoinTokens[0].Id})
			return err
		}); err != nil {
			t.Fatal(err)
		}
		if _, err := enter(control.Config{Token: nodes}, func(r *weirv1.EnterRequest) { r.Name = "h2" }); status.Code(err) != codes.Unauthenticated {
			t.Errorf("join with a revoked token: got %v, want Unauthenticated", err)
		}
		if _, err := enter(withCert, nil); err != nil {
			t.Errorf("rejoin after the token was revoked: %v", err)
		}
		if err := call(control.Config{Token: "secret"}, func(ctx context.Context, client *control.Client) error {
			_, err := client.Control().RemoveNode(ctx, &weirv1.RemoveNodeRequest{Node: "h1"})
			return err
		}); err != nil {
			t.Fatal(err)
		}
		if _, err := enter(withCert, nil); status.Code(err) != codes.Unauthenticated {
			t.Errorf("rejoin after removal: got %v, want Unauthenticated", err)
		}
		// A joining coordinator receives the cluster secret.
		coordinators := token("coordinator", time.Hour)
		asCoordinator := func(r *weirv1.EnterRequest) { r.Role, r.Name, r.Format = "coordinator", "", 100 }
		for range 2 { // A retry after a lost response must succeed.
			if next, err := enter(control.Config{Token: coordinators}, asCoordinator); err != nil || next.Secret != "secret" || next.Name != "c4" {
				t.Errorf("unexpected response to a coordinator: %v, %v", next, err)
			}
		}
	})
}
