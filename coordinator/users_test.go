package coordinator_test

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// TestUserLifecycle creates an admin, who adds users with limited roles and then revokes a token.
func TestUserLifecycle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		for _, id := range []string{"c1", "c2", "c3"} {
			stop := start(t, network, id, t.TempDir(), nil)
			defer func() {
				if err := stop(); err != nil {
					t.Error(err)
				}
			}()
		}
		clientFor := func(token string) weirv1.ControlClient {
			t.Helper()
			client, err := control.New(control.Config{Addresses: []string{"c1:1", "c2:1", "c3:1"}, Token: token, Dial: network.Dial})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { client.Close() })
			return client.Control()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		root := clientFor("secret")
		adaToken, err := root.CreateToken(ctx, &weirv1.CreateTokenRequest{Person: "ada", Team: rbac.Cluster, Right: weirv1.Right_RIGHT_ADMIN})
		if err != nil {
			t.Fatal(err)
		}
		ada := clientFor(adaToken.Token)
		if _, err := ada.ChangeTeam(ctx, &weirv1.ChangeTeamRequest{Team: "vision"}); err != nil {
			t.Fatal(err)
		}
		bobToken, err := ada.CreateToken(ctx, &weirv1.CreateTokenRequest{Person: "bob", Team: "vision", Right: weirv1.Right_RIGHT_VIEWER})
		if err != nil {
			t.Fatal(err)
		}
		bob := clientFor(bobToken.Token)
		if caller, err := bob.GetCaller(ctx, &weirv1.GetCallerRequest{}); err != nil || caller.User != "bob" || caller.Team != "vision" || caller.Rights["vision"] != weirv1.Right_RIGHT_VIEWER || caller.ExpiresAt == nil {
			t.Errorf("bob is %v, %v", caller, err)
		}
		for desc, err := range map[string]error{
			"submits":                 errorOf(bob.SubmitRun(ctx, &weirv1.SubmitRunRequest{Spec: helloSpec})),
			"drains":                  errorOf(bob.DrainNode(ctx, &weirv1.DrainNodeRequest{Node: "n1"})),
			"creates a token for ada": errorOf(bob.CreateToken(ctx, &weirv1.CreateTokenRequest{Person: "ada"})),
			"becomes an admin":        errorOf(bob.ChangeTeam(ctx, &weirv1.ChangeTeamRequest{Team: "vision", Member: "bob", Right: weirv1.Right_RIGHT_ADMIN})),
			"reads the audit log":     errorOf(bob.ReadAudit(ctx, &weirv1.ReadAuditRequest{})),
		} {
			if status.Code(err) != codes.PermissionDenied {
				t.Errorf("a viewer %s: %v", desc, err)
			}
		}
		if _, err := bob.ListRuns(ctx, &weirv1.ListRunsRequest{}); err != nil {
			t.Errorf("a viewer cannot list runs: %v", err)
		}

		// A submitter cannot use a workflow to deploy.
		eveToken, err := ada.CreateToken(ctx, &weirv1.CreateTokenRequest{Person: "eve", Team: "vision"})
		if err != nil {
			t.Fatal(err)
		}
		eve := clientFor(eveToken.Token)
		if _, err := eve.SubmitRun(ctx, &weirv1.SubmitRunRequest{Spec: helloSpec}); err != nil {
			t.Errorf("a submitter cannot run a workflow: %v", err)
		}
		deploySpec := helloSpec + "  serve: {operator: deploy, with: {name: hello, model: hello@1}}\n"
		if _, err := eve.SubmitRun(ctx, &weirv1.SubmitRunRequest{Spec: deploySpec}); status.Code(err) != codes.PermissionDenied {
			t.Errorf("a submitter deploys: %v", err)
		}

		// Revoking a token ends its open streams and rejects new calls.
		changes, err := bob.WatchChanges(ctx, &weirv1.WatchChangesRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := changes.Recv(); err != nil {
			t.Fatal(err)
		}
		if _, err := ada.RemoveToken(ctx, &weirv1.RemoveTokenRequest{Id: bobToken.About.Id}); err != nil {
			t.Fatal(err)
		}
		for err = nil; err == nil; {
			_, err = changes.Recv()
		}
		if err == io.EOF || ctx.Err() != nil {
			t.Errorf("the stream of a revoked token ended with %v", err)
		}
		if _, err := bob.GetCaller(ctx, &weirv1.GetCallerRequest{}); status.Code(err) != codes.Unauthenticated {
			t.Errorf("with a revoked token: got %v, want Unauthenticated", err)
		}

		auditLog, err := ada.ReadAudit(ctx, &weirv1.ReadAuditRequest{})
		if err != nil || auditLog.Damage != "" {
			t.Fatalf("%v, %v", auditLog, err)
		}
		var lines strings.Builder
		for _, record := range auditLog.Records {
			lines.WriteString(record.Person + " " + record.Action + " " + record.Subject + " " + record.Problem + "\n")
		}
		for _, want := range []string{"ada ChangeTeam team vision", "ada CreateToken team vision, person bob", "bob SubmitRun  requires the role submitter in team vision", "ada RemoveToken id " + bobToken.About.Id} {
			if !strings.Contains(lines.String(), want) {
				t.Errorf("the audit log lacks %q:\n%s", want, lines.String())
			}
		}
		for _, token := range []string{adaToken.Token, bobToken.Token} {
			if _, secret, _ := strings.Cut(token, "."); strings.Contains(lines.String(), secret[9:]) {
				t.Error("the audit log contains a token")
			}
		}
	})
}

// errorOf returns the error of a call.
func errorOf[T any](_ T, err error) error { return err }
