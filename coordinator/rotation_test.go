package coordinator

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/secrets"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestClusterSecretRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		p := newPeers(t)
		defer p.stopAll()
		for id := range p.storage {
			p.start(id, 1)
		}
		before, leader := p.submit(ctx)
		client, err := control.New(control.Config{Addresses: []string{"a:1", "b:1", "c:1"}, Token: "s", Dial: p.network.Dial})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		if _, err := client.Control().RotateSecret(ctx, &weirv1.RotateSecretRequest{}); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("rotation without an admin token: got %v, want FailedPrecondition", err)
		}
		adminToken := &weirv1.CreateTokenRequest{Person: "ada", Team: rbac.Cluster, Right: weirv1.Right_RIGHT_ADMIN}
		if _, err := client.Control().CreateToken(ctx, adminToken); err != nil {
			t.Fatal(err)
		}
		if _, err := client.Control().SetSecret(ctx, &weirv1.SetSecretRequest{Name: "TOKEN", Value: []byte("hunter22")}); err != nil {
			t.Fatal(err)
		}
		response, err := client.Control().RotateSecret(ctx, &weirv1.RotateSecretRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for !leader.ring.HasApplied(&weirv1.SecretRotation{To: response.Authority, Step: access.ForgetSecret}) {
			wait.Until(ctx, leader.ring.Changed(), time.Now().Add(time.Second))
			if ctx.Err() != nil {
				t.Fatalf("the rotation stalled: %v", secrets.CurrentRotation(leader.currentTerm()))
			}
		}
		<-time.After(time.Second) // virtual time; followers apply it after the next heartbeat
		for id, c := range p.running {
			if !slices.Equal(c.certs.Pins(), pki.Pins{pki.Digest(response.Authority)}) || c.ring.Current() != leader.ring.Current() {
				t.Errorf("coordinator %s trusts %v", id, c.certs.Pins())
			}
		}
		// A client with the old secret can still connect, but fails authentication.
		if _, err := client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{}); status.Code(err) != codes.Unauthenticated {
			t.Errorf("with the old secret: %v", err)
		}
		next, err := control.New(control.Config{Addresses: []string{"a:1"}, Token: leader.ring.Current(), Dial: p.network.Dial})
		if err != nil {
			t.Fatal(err)
		}
		defer next.Close()
		if _, err := next.Control().GetRun(ctx, &weirv1.GetRunRequest{Run: before.Id}); err != nil {
			t.Errorf("with the new secret: %v", err)
		}
		<-time.After(15 * time.Second) // virtual time; the leader polls its followers
		cluster, err := next.Control().GetCluster(ctx, &weirv1.GetClusterRequest{})
		if err != nil || slices.ContainsFunc(cluster.GetCoordinators(), func(m *weirv1.Coordinator) bool { return m.Lag == nil }) {
			t.Errorf("the leader does not know the lag of every member: %v, %v", cluster.GetCoordinators(), err)
		}
		task := stateview.Task{Team: rbac.DefaultTeam, Secrets: []*weirv1.SecretUse{{Variable: "TOKEN", Name: "TOKEN"}}}
		if decrypted := secrets.Open(leader.currentTerm(), task); string(decrypted[0].Value) != "hunter22" {
			t.Errorf("a stored secret changed to %v", decrypted[0])
		}
		if leader.ring.SecretOfRun(before.Number) != "s" || leader.ring.SecretOfRun(before.Number+1) == "s" {
			t.Error("existing runs must keep the old secret, and new runs must use the new one")
		}
	})
}
