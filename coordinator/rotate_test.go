package coordinator

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/security/vault"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestAClusterChangesItsSecret(t *testing.T) {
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
			t.Errorf("without an admin who gets in by another way than the old secret: %v", err)
		}
		let := &weirv1.CreateTokenRequest{Person: "ada", Team: rbac.Cluster, Right: weirv1.Right_RIGHT_ADMIN}
		if _, err := client.Control().CreateToken(ctx, let); err != nil {
			t.Fatal(err)
		}
		if _, err := client.Control().SetSecret(ctx, &weirv1.SetSecretRequest{Name: "TOKEN", Value: []byte("hunter22")}); err != nil {
			t.Fatal(err)
		}
		answer, err := client.Control().RotateSecret(ctx, &weirv1.RotateSecretRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for !leader.ring.isAt(&weirv1.SecretRotation{To: answer.Authority, Step: state.ForgetSecret}) {
			wait(ctx, leader.ring.watch(), time.Now().Add(time.Second))
			if ctx.Err() != nil {
				t.Fatalf("the change stands still: %v", leader.rotationNow())
			}
		}
		<-time.After(time.Second) // of virtual time: the others hear of it with the next heartbeat
		for id, c := range p.running {
			if !slices.Equal(c.papers.pins(), pki.Pins{pki.Digest(answer.Authority)}) || c.ring.current() != leader.ring.current() {
				t.Errorf("coordinator %s trusts %v", id, c.papers.pins())
			}
		}
		// Whoever has the old secret still finds the cluster, and is refused there.
		if _, err := client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{}); status.Code(err) != codes.Unauthenticated {
			t.Errorf("with the old secret: %v", err)
		}
		next, err := control.New(control.Config{Addresses: []string{"a:1"}, Token: leader.ring.current(), Dial: p.network.Dial})
		if err != nil {
			t.Fatal(err)
		}
		defer next.Close()
		if _, err := next.Control().GetRun(ctx, &weirv1.GetRunRequest{Run: before.Id}); err != nil {
			t.Errorf("with the new secret: %v", err)
		}
		use := state.Task{Team: rbac.DefaultTeam, Secrets: []*weirv1.SecretUse{{Variable: "TOKEN", Name: "TOKEN"}}}
		if opened := leader.currentTerm().openSecrets(use); string(opened[0].Value) != "hunter22" {
			t.Errorf("a stored secret has become %v", opened[0])
		}
		if leader.ring.ofRun(before.Number) != "s" || leader.ring.ofRun(before.Number+1) == "s" {
			t.Error("gangs have other keys than when they began")
		}
	})
}

func TestACoordinatorRemembersTheNextSecret(t *testing.T) {
	folder := t.TempDir()
	open := func() *ring {
		r, err := openRing(folder, "first")
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	digest := func(secret string) string {
		a, err := pki.NewAuthority(secret)
		if err != nil {
			t.Fatal(err)
		}
		return string(a.Digest())
	}
	change := func(from, to string, step uint32) *weirv1.SecretRotation {
		before, err := pki.NewAuthority(from)
		if err != nil {
			t.Fatal(err)
		}
		return &weirv1.SecretRotation{From: digest(from), To: digest(to), Step: step, Sealed: vault.New(before).Seal("", digest(to), []byte(to))}
	}
	for _, step := range []struct {
		now      *weirv1.SecretRotation
		counting []string
	}{
		{nil, []string{"first"}},
		{change("first", "second", state.LearnSecret), []string{"first", "second"}},
		{change("first", "second", state.ShowSecret), []string{"second", "first"}},
		{change("first", "second", state.LearnSecret), []string{"second", "first"}}, // read again after a start
		{change("first", "second", state.ForgetSecret), []string{"second"}},
		{change("second", "third", state.LearnSecret), []string{"second", "third"}},
		{change("first", "second", state.ForgetSecret), []string{"second", "third"}},
		{change("second", "third", state.ForgetSecret), []string{"third"}},
	} {
		r := open() // after each step the coordinator is started again, always with its first secret
		if _, err := r.follow(step.now); err != nil {
			t.Fatal(err)
		}
		if got := r.counting(); !slices.Equal(got, step.counting) {
			t.Errorf("after %v %v count, want %v", step.now, got, step.counting)
		}
	}
	if _, err := open().follow(change("other", "another", state.LearnSecret)); err == nil {
		t.Error("it follows a change of another secret")
	}
	if r, err := openRing(folder, "given anew"); err != nil || r.current() != "given anew" {
		t.Errorf("a coordinator that is given another secret has %v, %v", r, err)
	}
}
