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

func TestMachinesEnterByATokenOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		for _, id := range []string{"c1", "c2", "c3"} {
			stop := start(t, network, id, "", coordinator.NewMemoryStorage())
			defer func() { _ = stop() }()
		}
		everybody := []string{"c1:1", "c2:1", "c3:1"}
		call := func(cfg control.Config, f func(ctx context.Context, client *control.Client) error) error {
			cfg.Addresses, cfg.Dial = everybody, network.Host("h1").Dial
			client, err := control.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			return f(ctx, client)
		}
		token := func(role string, ttl time.Duration) (text string) {
			if err := call(control.Config{Token: "secret"}, func(ctx context.Context, client *control.Client) error {
				response, err := client.Control().CreateJoinToken(ctx, &weirv1.CreateJoinTokenRequest{Role: role, Ttl: durationpb.New(ttl)})
				text = response.GetToken()
				return err
			}); err != nil {
				t.Fatal(err)
			}
			return text
		}
		listener, err := network.Listen("h1:9")
		if err != nil {
			t.Fatal(err)
		}
		door := joining.OpenDoor(listener)
		defer door.Close()
		key, err := pki.NewKey()
		if err != nil {
			t.Fatal(err)
		}
		public, err := x509.MarshalPKIXPublicKey(key.Public())
		if err != nil {
			t.Fatal(err)
		}
		enter := func(cfg control.Config, change func(*weirv1.EnterRequest)) (response *weirv1.EnterResponse, err error) {
			request := &weirv1.EnterRequest{
				Role: "node", Name: "h1", PublicKey: public, Hosts: []string{"h1"}, Doors: []uint32{9}, Number: door.Number, Ports: "9-99", Clock: timestamppb.Now(),
			}
			if change != nil {
				change(request)
			}
			err = call(cfg, func(ctx context.Context, client *control.Client) (err error) {
				response, err = weirv1.NewMachineServiceClient(client.Conn()).Enter(ctx, request)
				return err
			})
			return response, err
		}
		nodes, short := token("node", time.Hour), token("node", time.Second)
		time.Sleep(2 * time.Second) // of virtual time
		for _, c := range []struct {
			name, token, says string
			code              codes.Code
			change            func(*weirv1.EnterRequest)
		}{
			{"the ports are closed", nodes, "at h1:10: ", codes.FailedPrecondition, func(r *weirv1.EnterRequest) { r.Doors = []uint32{10} }},
			{"another machine has the address", nodes, "a different machine responded", codes.FailedPrecondition, func(r *weirv1.EnterRequest) { r.Number++ }},
			{"the clock is an hour behind", nodes, "1h0m0s behind", codes.FailedPrecondition, func(r *weirv1.EnterRequest) {
				r.Clock = timestamppb.New(time.Now().Add(-time.Hour))
			}},
			{"a coordinator comes with the token of nodes", nodes, "'weir node token --coordinator'", codes.FailedPrecondition, func(r *weirv1.EnterRequest) { r.Role = "coordinator" }},
			{"the name is none", nodes, "--name", codes.InvalidArgument, func(r *weirv1.EnterRequest) { r.Name = "a/b" }},
			{"the time of the token is over", short, "expired", codes.Unauthenticated, nil},
			{"the token is misspelt", nodes + "x", "mistyped", codes.Unauthenticated, nil},
		} {
			if _, err := enter(control.Config{Token: c.token}, c.change); status.Code(err) != c.code || !strings.Contains(err.Error(), c.says) {
				t.Errorf("%s: %v", c.name, err)
			}
		}
		first, err := enter(control.Config{Token: nodes}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if first.Host != "h1" || first.Secret != "" || len(first.Coordinators) != 3 || len(first.Authorities) != 1 {
			t.Errorf("a node hears %v", first)
		}
		// From now on its certificate says who it is.
		own := control.Config{Keys: pki.NewKeyring(pki.Pins{pki.Digest(first.Authorities[0])}, &tls.Certificate{Certificate: first.Certificates, PrivateKey: key})}
		if _, err := enter(own, nil); err != nil {
			t.Errorf("the node comes back: %v", err)
		}
		if _, err := enter(own, func(r *weirv1.EnterRequest) { r.Name = "h2" }); status.Code(err) != codes.PermissionDenied {
			t.Errorf("the node comes back under another name: %v", err)
		}
		if err := call(control.Config{Token: "secret"}, func(ctx context.Context, client *control.Client) error {
			_, err := client.Control().RemoveNode(ctx, &weirv1.RemoveNodeRequest{Node: "h1"})
			return err
		}); err != nil {
			t.Fatal(err)
		}
		if _, err := enter(own, nil); status.Code(err) != codes.Unauthenticated {
			t.Errorf("a removed node comes back: %v", err)
		}
		// Whoever becomes a coordinator gets the secret.
		coordinators := token("coordinator", time.Hour)
		asCoordinator := func(r *weirv1.EnterRequest) { r.Role, r.Name, r.Format = "coordinator", "", 100 }
		for range 2 { // an answer can be lost
			if next, err := enter(control.Config{Token: coordinators}, asCoordinator); err != nil || next.Secret != "secret" || next.Name != "c4" {
				t.Errorf("a coordinator hears %v, %v", next, err)
			}
		}
	})
}
