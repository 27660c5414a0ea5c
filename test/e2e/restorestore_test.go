package e2e

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/hang"
)

func TestRestoreFromTheStoreAfterTotalLoss(t *testing.T) {
	t.Parallel()
	destroyAndRestore(t, 1000, 15*time.Millisecond)
}

// destroyAndRestore kills three coordinators while runs are being submitted, deletes their directories, and restores
// the cluster from the store and the secret alone. TestRestoreFromTheStore in test/cluster bounds the age of a lost run.
func destroyAndRestore(t *testing.T, submissions int, interval time.Duration) {
	p := startControlPlane(t, "local", threeTempDirs(t))
	ctx, cancel := context.WithTimeout(t.Context(), 2*hang.Timeout)
	defer cancel()
	api := p.client.Control()
	tokens := make(map[string]*weirv1.CreateTokenResponse)
	for _, user := range []string{"kept", "revoked-early", "revoked-last"} {
		var err error
		if tokens[user], err = api.CreateToken(ctx, &weirv1.CreateTokenRequest{Person: user}); err != nil {
			t.Fatal(err)
		}
	}
	revoke := func(user string) {
		var header metadata.MD
		if _, err := api.RemoveToken(ctx, &weirv1.RemoveTokenRequest{Id: tokens[user].About.Id}, grpc.Header(&header)); err != nil {
			t.Fatal(err)
		}
		if warnings := header.Get(control.WarningKey); len(warnings) > 0 { // The disk stalled, so the restore may undo it.
			t.Logf("the token of %s is not checked: %s", user, warnings)
			delete(tokens, user)
		}
	}
	revoke("revoked-early")

	type submission struct {
		run            *weirv1.Run
		acknowledgedAt time.Time
	}
	var submitted []submission
	submitCtx, stop := context.WithCancel(ctx)
	enough := make(chan struct{})
	var submitter sync.WaitGroup
	defer submitter.Wait()
	defer stop()
	submitter.Go(func() {
		for tick := time.Tick(interval); submitCtx.Err() == nil; <-tick {
			if run, err := submitNoop(submitCtx, p.client); err == nil {
				submitted = append(submitted, submission{run, time.Now()})
				if len(submitted) == submissions {
					close(enough)
				}
			}
		}
	})
	select {
	case <-enough:
	case <-ctx.Done():
		t.Fatal("timed out waiting for the submissions")
	}
	storedBefore := time.Now() // A revocation without a warning stores all earlier entries.
	revoke("revoked-last")
	time.Sleep(3 * interval) // Let some submissions follow the upload that the revocation forced.
	destroyedAt := time.Now()
	for _, process := range p.processes {
		_ = process.Process.Kill() // Kill all of them before waiting for any.
	}
	for id, directory := range p.dirs {
		p.kill(id)
		if err := os.RemoveAll(filepath.Join(directory, id)); err != nil {
			t.Fatal(err)
		}
	}
	stop()
	submitter.Wait()

	secretFile := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secretFile, []byte(planeToken+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := run(t, p.binary, []string{"HOME=" + t.TempDir()}, "admin", "restore", "--storage", p.storage, "--secret-file", secretFile,
		"--dir", filepath.Join(p.dirs["c1"], "c1"))
	t.Log(r.stdout)
	if r.code != 0 || !strings.Contains(r.stdout, "run numbers continue at") {
		t.Fatalf("weir admin restore: %s", r.stderr)
	}
	p.start("c1")

	next, err := submitNoop(ctx, p.client)
	if err != nil {
		t.Fatal(err)
	}
	var lost int
	var oldestLost time.Duration
	for _, s := range submitted {
		if s.run.Number >= next.Number {
			t.Errorf("run number %d was assigned before the restore, and the next one is %d", s.run.Number, next.Number)
		}
		found, err := api.GetRun(ctx, &weirv1.GetRunRequest{Run: s.run.Id})
		if status.Code(err) == codes.NotFound {
			lost, oldestLost = lost+1, max(oldestLost, destroyedAt.Sub(s.acknowledgedAt))
		} else if err != nil || found.Run.Number != s.run.Number {
			t.Errorf("run %d is now %d: %v", s.run.Number, found.GetRun().GetNumber(), err)
		}
	}
	t.Logf("%d runs acknowledged, %d lost, the oldest of them %v before the failure", len(submitted), lost, oldestLost)
	if tokens["revoked-last"] != nil && oldestLost > destroyedAt.Sub(storedBefore) {
		t.Errorf("a run that was acknowledged before the last revocation, %v before the failure, is lost", oldestLost)
	}
	for user, token := range tokens {
		client, err := control.New(control.Config{Addresses: p.addresses[:1], Token: token.Token})
		if err != nil {
			t.Fatal(err)
		}
		_, err = client.Control().GetCaller(ctx, &weirv1.GetCallerRequest{})
		client.Close()
		if (err == nil) != (user == "kept") || (err != nil && status.Code(err) != codes.Unauthenticated) {
			t.Errorf("the token of %s: %v", user, err)
		}
	}
}

// As in a StatefulSet, the coordinators restart with the same arguments and empty volumes.
func TestStaticClusterRestoresItself(t *testing.T) {
	t.Parallel()
	p := startControlPlane(t, "local", threeTempDirs(t))
	ctx, cancel := context.WithTimeout(t.Context(), hang.Timeout)
	defer cancel()
	api := p.client.Control()
	submitted, err := submitNoop(ctx, p.client)
	if err != nil {
		t.Fatal(err)
	}
	token, err := api.CreateToken(ctx, &weirv1.CreateTokenRequest{Person: "ada"})
	if err == nil { // A revocation waits for the archive.
		_, err = api.RemoveToken(ctx, &weirv1.RemoveTokenRequest{Id: token.About.Id})
	}
	if err != nil {
		t.Fatal(err)
	}
	for id, directory := range p.dirs {
		p.kill(id)
		if err := os.RemoveAll(filepath.Join(directory, id)); err != nil {
			t.Fatal(err)
		}
	}
	for id := range p.dirs {
		p.start(id)
	}
	for voters, tick := 0, time.Tick(50*time.Millisecond); voters < len(p.dirs); <-tick {
		cluster, err := api.GetCluster(ctx, &weirv1.GetClusterRequest{})
		if err != nil {
			t.Fatal(err)
		}
		voters = len(slices.DeleteFunc(cluster.Coordinators, func(c *weirv1.Coordinator) bool { return !c.Voter }))
	}
	if _, err := api.GetRun(ctx, &weirv1.GetRunRequest{Run: submitted.Id}); err != nil {
		t.Errorf("the run from before the loss: %v", err)
	}
}
