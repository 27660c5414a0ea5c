package cluster_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/coordinator/backup"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
)

// breakableStore rejects writes while it is down, and counts the writes to the log archive.
type breakableStore struct {
	blob.Store
	down          atomic.Bool
	archiveWrites atomic.Int64
}

var errStoreDown = errors.New("the store is down")

func (s *breakableStore) Put(ctx context.Context, key string, content []byte) error {
	if s.down.Load() {
		return errStoreDown
	}
	if strings.HasPrefix(key, "raft/") {
		s.archiveWrites.Add(1)
	}
	return s.Store.Put(ctx, key, content)
}

func (s *breakableStore) Create(ctx context.Context, key string, content []byte) (bool, error) {
	if s.down.Load() {
		return false, errStoreDown
	}
	return s.Store.Create(ctx, key, content)
}

// restoreCluster is a cluster that the test destroys and restores.
type restoreCluster struct {
	*cluster
	store *breakableStore
	admin *control.Client
}

// newRestoreCluster starts a cluster, whose blob store the functions in wrap can replace.
func newRestoreCluster(t *testing.T, size int, wrap ...func(blob.Store) blob.Store) *restoreCluster {
	d := &restoreCluster{cluster: newCluster(t, 0)}
	for _, f := range wrap {
		d.blobs = f(d.blobs)
	}
	d.store = &breakableStore{Store: d.blobs}
	d.blobs = d.store
	for i := range size {
		id := fmt.Sprintf("c%d", i+1)
		d.peers = append(d.peers, coordinator.Peer{ID: id, Address: id + ":1", RaftAddress: id + ":2"})
	}
	d.bootstrap()
	d.admin = d.client(secret)
	d.leader()
	time.Sleep(3 * time.Second) // Wait for the newest log format to take effect.
	return d
}

// bootstrap starts a new cluster on the same blob store.
func (d *restoreCluster) bootstrap() {
	for _, peer := range d.peers {
		d.storage[peer.ID] = coordinator.NewMemoryStorage()
		d.launch(peer, coordinator.Config{Peers: d.peers, Bootstrap: "new"})
	}
}

// destroy stops all coordinators and prevents any final write to the store.
func (d *restoreCluster) destroy() {
	d.store.down.Store(true)
	for _, peer := range d.peers {
		d.stop(peer.ID)
	}
	d.store.down.Store(false)
}

func (d *restoreCluster) prepare(r coordinator.Restoring) (string, *coordinator.Restored, error) {
	r.Directory, r.Blobs, r.Logger, r.ID = d.t.TempDir(), d.store, d.logger, "c1"
	if r.Dialer == nil {
		r.Dialer = d.network
	}
	restored, err := coordinator.Restore(d.t.Context(), r)
	return r.Directory, restored, err
}

// restore starts c1 from a backup file, or from the store if file is nil.
func (d *restoreCluster) restore(file []byte) *coordinator.Restored {
	d.t.Helper()
	r := coordinator.Restoring{Secret: secret}
	if file != nil {
		r = coordinator.Restoring{Backup: orFatal(backup.Open(bytes.NewReader(file)))(d.t)}
		defer r.Backup.Close()
	}
	directory, restored, err := d.prepare(r)
	if err != nil {
		d.t.Fatal(err)
	}
	d.storage["c1"] = nil
	d.launch(d.peers[0], coordinator.Config{Peers: d.peers[:1], Directory: directory})
	d.leader()
	return restored
}

func orFatal[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

func (d *restoreCluster) backUp() (file []byte) {
	stream := orFatal(d.admin.Control().BackUp(d.t.Context(), &weirv1.BackUpRequest{}))(d.t)
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return file
		}
		file = append(file, orFatal(part, err)(d.t).Part...)
	}
}

func (d *restoreCluster) submitOne() *weirv1.Run { return d.submit(d.admin, longCommand, nil) }

func (d *restoreCluster) hasRun(run *weirv1.Run) bool {
	found, err := d.admin.Control().GetRun(d.t.Context(), &weirv1.GetRunRequest{Run: run.Id})
	return err == nil && found.Run.Number == run.Number
}

func (d *restoreCluster) addVersion(name string) uint64 {
	d.t.Helper()
	request := &weirv1.AddVersionRequest{Version: &weirv1.NamedVersion{Kind: "data", Name: name, Value: strconv.Quote(rand.Text())}}
	return orFatal(d.admin.Control().AddVersion(d.t.Context(), request))(d.t).Version.Version
}

func (d *restoreCluster) createToken(user string) *weirv1.CreateTokenResponse {
	return orFatal(d.admin.Control().CreateToken(d.t.Context(), &weirv1.CreateTokenRequest{Person: user}))(d.t)
}

func (d *restoreCluster) acceptsToken(token string) bool {
	_, err := d.client(token).Control().GetCaller(d.t.Context(), &weirv1.GetCallerRequest{})
	if err != nil && status.Code(err) != codes.Unauthenticated {
		d.t.Fatal(err)
	}
	return err == nil
}

func (d *restoreCluster) storeStatus() *weirv1.StoreStatus {
	return orFatal(d.admin.Control().ShowCluster(d.t.Context(), &weirv1.ShowClusterRequest{}))(d.t).Store
}

func (d *restoreCluster) deleteAll(prefix string) {
	for _, object := range orFatal(d.store.List(d.t.Context(), prefix))(d.t) {
		orFatal(0, d.store.Delete(d.t.Context(), object.Key))(d.t)
	}
}

func TestRestoreFromTheStore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newRestoreCluster(t, 3)
		kept, revoked := d.createToken("kept"), d.createToken("revoked")
		runs := []*weirv1.Run{d.submitOne()}
		deposed := d.leader()
		d.network.Isolate(deposed) // The deposed leader still reaches the store.
		runs = append(runs, d.submitOne())
		time.Sleep(2 * time.Second)
		// The store is down when the log would be archived, so this run and version are lost.
		orFatal(d.admin.Control().RemoveToken(t.Context(), &weirv1.RemoveTokenRequest{Id: revoked.About.Id}))(t)
		d.store.down.Store(true)
		lostRun, lostVersion := d.submitOne(), d.addVersion("new")
		d.destroy()
		d.network.Rejoin(deposed)

		for round := range 3 {
			d.store.down.Store(false)
			restored := d.restore(nil)
			for _, run := range runs {
				if !d.hasRun(run) {
					t.Errorf("restore %d: run %d is missing", round, run.Number)
				}
			}
			if d.hasRun(lostRun) || !restored.FromStore || len(restored.Problems) > 0 {
				t.Errorf("restore %d: %+v", round, restored)
			}
			if !d.acceptsToken(kept.Token) || d.acceptsToken(revoked.Token) {
				t.Errorf("restore %d: the valid token must work, and the revoked one must not", round)
			}
			if problem := d.storeStatus().LogArchiveProblem; problem != "" {
				t.Errorf("restore %d: %s", round, problem)
			}
			if round == 1 {
				runs = append(runs, d.submitOne())
				time.Sleep(2 * time.Second)
			}
			d.store.down.Store(true)
			run, version := d.submitOne(), d.addVersion("new")
			if run.Number <= lostRun.Number || version <= lostVersion {
				t.Errorf("restore %d: run %d and version %d follow the lost %d and %d", round, run.Number, version, lostRun.Number, lostVersion)
			}
			lostRun, lostVersion = run, version
			d.destroy()
		}
		for _, object := range orFatal(d.store.List(t.Context(), "raft/"))(t) {
			if content := orFatal(d.store.Get(t.Context(), object.Key, 1<<20))(t); bytes.Contains(content, []byte("apiVersion")) {
				t.Errorf("%s is not encrypted", object.Key)
			}
		}
	})
}

// joinNode enrolls a node with a new key. The returned function reports whether the cluster accepts its certificate.
func (d *restoreCluster) joinNode(name string) (accepted func() bool) {
	key := orFatal(pki.NewKey())(d.t)
	request := &weirv1.EnterRequest{
		Role: "node", Name: name, PublicKey: orFatal(x509.MarshalPKIXPublicKey(key.Public()))(d.t), Hosts: []string{name}, Clock: timestamppb.Now(),
	}
	token := orFatal(d.admin.Control().CreateJoinToken(d.t.Context(), &weirv1.CreateJoinTokenRequest{}))(d.t).Token
	joined := orFatal(weirv1.NewMachineServiceClient(d.client(token).Conn()).Enter(d.t.Context(), request))(d.t)
	keys := pki.NewKeyring(pki.Pins{pki.Digest(joined.Authorities[0])}, &tls.Certificate{Certificate: joined.Certificates, PrivateKey: key})
	time.Sleep(2 * time.Second)
	return func() bool {
		client := orFatal(control.New(control.Config{Addresses: d.addresses(), Keys: keys, Dial: d.network.Host(name).Dial}))(d.t)
		defer client.Close()
		_, err := weirv1.NewMachineServiceClient(client.Conn()).Enter(d.t.Context(), request)
		if err != nil && status.Code(err) != codes.Unauthenticated {
			d.t.Fatal(err)
		}
		return err == nil
	}
}

func (d *restoreCluster) removeNode(name string) {
	orFatal(d.admin.Control().RemoveNode(d.t.Context(), &weirv1.RemoveNodeRequest{Node: name}))(d.t)
}

// The test deletes the log archive, to simulate a release that did not write one.
func TestRestoreFromABackupHonorsTheAuditLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d, ctx := newRestoreCluster(t, 1), t.Context()
		api := d.admin.Control()
		setRole := func(user string, right weirv1.Right) {
			orFatal(api.ChangeTeam(ctx, &weirv1.ChangeTeamRequest{Team: "default", Member: user, Right: right}))(t)
		}
		kept, revoked, departed, demoted := d.createToken("kept"), d.createToken("revoked"), d.createToken("left"), d.createToken("demoted")
		orFatal(api.SetSecret(ctx, &weirv1.SetSecretRequest{Name: "LEAKED", Value: []byte("value")}))(t)
		removedBefore, removedAfter := d.joinNode("removed-before"), d.joinNode("removed-after")
		d.removeNode("removed-before")
		file := d.backUp()

		time.Sleep(2 * time.Second)
		orFatal(api.RemoveToken(ctx, &weirv1.RemoveTokenRequest{Id: revoked.About.Id}))(t)
		orFatal(api.RemovePerson(ctx, &weirv1.RemovePersonRequest{Person: "left"}))(t)
		orFatal(api.RemoveSecret(ctx, &weirv1.RemoveSecretRequest{Name: "LEAKED"}))(t)
		setRole("demoted", weirv1.Right_RIGHT_VIEWER)
		setRole("kept", weirv1.Right_RIGHT_ADMIN)
		cameAndWent, replaced, joinedLater := d.joinNode("came-and-went"), d.joinNode("later"), d.joinNode("later")
		d.removeNode("came-and-went")
		d.removeNode("removed-after")
		lost := d.submitOne()
		orFatal(0, d.store.Put(ctx, "trainings/20000/train/1/model.json", nil))(t) // as left by a scheduled run, which is not audited
		time.Sleep(2 * time.Second)
		d.destroy()
		d.deleteAll("raft/")

		restored := d.restore(file)
		if want := []string{fmt.Sprintf("%d (x)", lost.Number), "20000"}; !slices.Equal(restored.LostRuns, want) || len(restored.Revoked) != 5 {
			t.Errorf("lost runs %q, want %q; revoked %q", restored.LostRuns, want, restored.Revoked)
		}
		if run := d.submitOne(); run.Number <= 20000 {
			t.Errorf("the next run has number %d", run.Number)
		}
		if d.acceptsToken(revoked.Token) || d.acceptsToken(departed.Token) {
			t.Error("a revoked token works again")
		}
		for token, want := range map[string]weirv1.Right{kept.Token: weirv1.Right_RIGHT_SUBMITTER, demoted.Token: weirv1.Right_RIGHT_VIEWER} {
			if caller := orFatal(d.client(token).Control().GetCaller(ctx, &weirv1.GetCallerRequest{}))(t); caller.Rights["default"] != want {
				t.Errorf("%v, want %v", caller, want)
			}
		}
		if secrets := orFatal(api.ListSecrets(ctx, &weirv1.ListSecretsRequest{}))(t).Secrets; len(secrets) > 0 {
			t.Errorf("removed secrets are back: %v", secrets)
		}
		if !joinedLater() {
			t.Error("a node that joined after the backup is refused")
		}
		for name, accepted := range map[string]func() bool{
			"removed before the backup": removedBefore, "removed after it": removedAfter,
			"joined and removed after it": cameAndWent, "replaced by another machine": replaced,
		} {
			if accepted() {
				t.Errorf("a node that was %s is accepted", name)
			}
		}
		d.removeNode("later")
		if joinedLater() {
			t.Error("a readmitted node cannot be removed")
		}
		auditLog := orFatal(api.ReadAudit(ctx, &weirv1.ReadAuditRequest{}))(t)
		if auditLog.Damage != "" || !slices.ContainsFunc(auditLog.Records, func(r *weirv1.AuditRecord) bool { return r.Action == "Restore" }) {
			t.Errorf("the audit log lacks the restore: %v", auditLog)
		}

		// A second restore from the same file skips the run numbers that were used after the first.
		used := d.submitOne().Number
		time.Sleep(2 * time.Second)
		d.destroy()
		if repeated := d.restore(file); repeated.NextRun <= used || !repeated.ArchiveIsNewer {
			t.Errorf("after run %d: %+v", used, repeated)
		}
	})
}

func TestSchedulesDoNotFireTwiceAfterARestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newRestoreCluster(t, 1)
		d.schedule(t.Context(), d.admin, "minutely", `{cron: "* * * * *"}`)
		file := d.backUp()
		fired := func() (times []time.Time) {
			for _, listed := range orFatal(d.admin.Control().ListRuns(t.Context(), &weirv1.ListRunsRequest{}))(t).Runs {
				times = append(times, orFatal(d.admin.Control().GetRun(t.Context(), &weirv1.GetRunRequest{Run: listed.Id}))(t).Run.FiredAt.AsTime())
			}
			return times
		}
		time.Sleep(time.Minute)
		before := fired()
		d.destroy()
		restored := d.restore(file)
		time.Sleep(time.Minute)
		if after := fired(); len(before) != 1 || len(after) != 1 || !after[0].After(before[0]) {
			t.Errorf("fired for %v before the restore, and for %v after it", before, after)
		}
		if !slices.Equal(restored.Skipped, []string{"minutely (1)"}) {
			t.Errorf("skipped %q", restored.Skipped)
		}
	})
}

func TestLogArchiveIdlesAndReportsItsLag(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newRestoreCluster(t, 1)
		d.createToken("user")
		time.Sleep(time.Minute)
		writes := d.store.archiveWrites.Load()
		time.Sleep(10 * time.Minute)
		if extraWrites := d.store.archiveWrites.Load() - writes; extraWrites > 0 || d.storeStatus().LogArchiveLagSeconds > 0 {
			t.Errorf("an idle cluster wrote %d objects: %v", extraWrites, d.storeStatus())
		}
		d.store.down.Store(true)
		run := d.submitOne()
		time.Sleep(time.Minute)
		if s := d.storeStatus(); s.LogArchiveLagSeconds < 59 || !strings.Contains(s.LogArchiveProblem, errStoreDown.Error()) {
			t.Errorf("after a minute without the store: %v", s)
		}
		d.store.down.Store(false)
		time.Sleep(5 * time.Second)
		if s := d.storeStatus(); s.LogArchiveLagSeconds > 2 || s.LogArchiveProblem != "" {
			t.Errorf("after the outage: %v", s)
		}
		d.destroy()
		d.restore(nil)
		if !d.hasRun(run) {
			t.Error("a run that was submitted during the outage is missing")
		}
	})
}

func TestNewClusterOnAUsedStore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newRestoreCluster(t, 1)
		old := d.submitOne()
		time.Sleep(2 * time.Second)
		d.destroy()
		oldCluster, _, _ := strings.Cut(strings.TrimPrefix(orFatal(d.store.List(t.Context(), "raft/log/"))(t)[0].Key, "raft/log/"), "-")
		d.bootstrap()
		if run := d.submitOne(); run.Number <= old.Number {
			t.Errorf("the new cluster assigns run number %d again", run.Number)
		}
		time.Sleep(2 * time.Second)
		if problem := d.storeStatus().LogArchiveProblem; !strings.Contains(problem, oldCluster) {
			t.Errorf("no warning about the other cluster: %q", problem)
		}
		d.destroy()
		if _, _, err := d.prepare(coordinator.Restoring{Secret: secret}); err == nil || !strings.Contains(err.Error(), "--cluster") {
			t.Errorf("two clusters with one secret: %v", err)
		}
		_, restored, err := d.prepare(coordinator.Restoring{Secret: secret, Cluster: oldCluster})
		if err != nil || restored.Runs != 1 || len(restored.LostRuns) != 1 {
			t.Errorf("the old cluster: %+v, %v", restored, err)
		}
	})
}

func TestNewClusterOnTheStoreOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newRestoreCluster(t, 1)
		d.destroy()
		d.deleteAll("raft/")
		orFatal(0, d.store.Put(t.Context(), "trainings/7/train/1/model.json", nil))(t)
		d.bootstrap()
		if run := d.submitOne(); run.Number != 8 {
			t.Errorf("the first run has number %d, want 8", run.Number)
		}
	})
}

func TestLogArchiveFollowsASecretRotation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d, directory := newRestoreCluster(t, 1), t.TempDir()
		d.stop("c1")
		d.launch(d.peers[0], coordinator.Config{Peers: d.peers, Directory: directory})
		grant := &weirv1.CreateTokenRequest{Person: "admin", Team: "everywhere", Right: weirv1.Right_RIGHT_ADMIN}
		orFatal(d.admin.Control().CreateToken(t.Context(), grant))(t)
		d.submitOne()
		orFatal(d.admin.Control().RotateSecret(t.Context(), &weirv1.RotateSecretRequest{}))(t)
		time.Sleep(10 * time.Second)
		d.destroy()
		var secrets struct{ New string }
		orFatal(0, json.Unmarshal(orFatal(os.ReadFile(filepath.Join(directory, "secrets.json")))(t), &secrets))(t)
		if _, _, err := d.prepare(coordinator.Restoring{Secret: secret}); err == nil || !strings.Contains(err.Error(), "different cluster secret") {
			t.Errorf("with the old secret: %v", err)
		}
		if _, restored, err := d.prepare(coordinator.Restoring{Secret: secrets.New}); err != nil || restored.Runs != 1 {
			t.Errorf("with the new secret: %+v, %v", restored, err)
		}
	})
}

func TestAuditRecordsSurviveTheLeaderDuringAStoreOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newRestoreCluster(t, 3)
		d.store.down.Store(true)
		want := []string{}
		for range 3 {
			want = append(want, fmt.Sprintf("run %d of x", d.submitOne().Number))
		}
		time.Sleep(1100 * time.Millisecond)
		d.stop(d.leader())
		d.leader()
		d.store.down.Store(false)
		auditLog := orFatal(d.admin.Control().ReadAudit(t.Context(), &weirv1.ReadAuditRequest{}))(t)
		var got []string
		for _, record := range slices.Backward(auditLog.Records) {
			if record.Action != "JoinCluster" {
				got = append(got, record.Subject)
			}
		}
		if !slices.Equal(got, want) || auditLog.Damage != "" {
			t.Errorf("the audit log has %q, want %q; damage %q", got, want, auditLog.Damage)
		}
	})
}

func TestFounderRemovedWhileDownExits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newRestoreCluster(t, 1)
		founder := d.peers[0]
		d.join("c2", d.addresses())
		d.join("c3", d.addresses())
		d.awaitMembers(d.admin, "c1", "c2", "c3")
		time.Sleep(time.Second)
		d.stop("c1")
		orFatal(0, d.remove(d.admin, "c1"))(t)
		d.start(founder)
		d.awaitExit("c1")
	})
}
