package cluster_test

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/coordinator/backup"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// prepareUnseen restores the archive on a machine that cannot reach the coordinators, and returns the data directory.
func (d *restoreCluster) prepareUnseen() string {
	d.t.Helper()
	time.Sleep(10 * time.Second) // The cluster becomes idle.
	directory, _, err := d.prepare(coordinator.Restoring{Secret: secret, Dialer: memnet.New()})
	return orFatal(directory, err)(d.t)
}

// startCopy starts a restored coordinator c1 on a host of the same network, and waits until it leads.
func (d *restoreCluster) startCopy(host, directory string, store blob.Store) *restoreCluster {
	d.t.Helper()
	copied := &restoreCluster{cluster: newCluster(d.t, 0)}
	copied.network, copied.blobs = d.network, store
	copied.peers = []coordinator.Peer{{ID: "c1", Address: host + ":1", RaftAddress: host + ":2"}}
	copied.launch(copied.peers[0], coordinator.Config{Peers: copied.peers, Directory: directory})
	copied.admin = copied.client(secret)
	copied.leader()
	return copied
}

func (d *restoreCluster) pruneStore() error {
	_, err := d.admin.Control().PruneStore(d.t.Context(), &weirv1.PruneStoreRequest{})
	return err
}

// timelineToRetire returns the timeline in the remedy of the cluster's alarm, or "" if there is no alarm.
func (d *restoreCluster) timelineToRetire() string {
	for _, finding := range orFatal(d.admin.Control().ShowCluster(d.t.Context(), &weirv1.ShowClusterRequest{}))(d.t).Findings {
		if match := regexp.MustCompile(`weir store retire .* --timeline ([\w-]+)`).FindStringSubmatch(finding.Text); match != nil {
			return match[1]
		}
	}
	return ""
}

func clusterSeenBy(t *testing.T, client *control.Client) *weirv1.GetClusterResponse {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return orFatal(client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{}))(t)
}

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

func TestRestoreRefusesARunningCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newRestoreCluster(t, 1)
		withoutSecret := orFatal(backup.Open(bytes.NewReader(d.backUp())))(t)
		defer withoutSecret.Close()
		time.Sleep(time.Minute)
		for _, r := range []coordinator.Restoring{{Secret: secret}, {Backup: withoutSecret}} {
			_, _, err := d.prepare(r)
			wantRefusal(t, err, "these coordinators respond: c1 at c1:1")
		}
		time.Sleep(time.Minute)
		d.addVersion("busy")
		_, _, err := d.prepare(coordinator.Restoring{Secret: secret, Dialer: memnet.New()})
		wantRefusal(t, err, "is being written")
	})
}

func TestTwoTimelinesHoldDeletions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newRestoreCluster(t, 1)
		copied := d.startCopy("staging", d.prepareUnseen(), d.store)
		if err := copied.pruneStore(); err != nil {
			t.Fatalf("after a restore whose original has not written since: %v", err)
		}
		d.submitOne()
		if _, err := blob.Stat(t.Context(), d.store, d.admin.StoreMark()); err != nil {
			t.Errorf("the marker that the original's agents look for: %v", err)
		}
		wantRefusal(t, d.pruneStore(), "deletions are held")
		wantRefusal(t, copied.pruneStore(), "deletions are held")
		ofCopy, ofOriginal := d.timelineToRetire(), copied.timelineToRetire()

		orFatal(coordinator.RetireTimeline(t.Context(), d.store, ofCopy))(t)
		if err := d.pruneStore(); err != nil || d.timelineToRetire() != "" {
			t.Errorf("the alarm outlasts its remedy: %v", err)
		}
		copied.addVersion("again")
		time.Sleep(time.Minute)
		if d.timelineToRetire() != ofCopy {
			t.Error("no alarm after the retired timeline was written again")
		}

		copied.stop("c1")
		d.destroy()
		_, _, err := d.prepare(coordinator.Restoring{Secret: secret})
		wantRefusal(t, err, ofOriginal+" (the original")
		directory, restored, err := d.prepare(coordinator.Restoring{Secret: secret, Timeline: ofOriginal})
		if err != nil || restored.Runs != 1 {
			t.Fatalf("restore of the original: %+v, %v", restored, err)
		}
		if err := d.startCopy("c1", directory, d.store).pruneStore(); err != nil {
			t.Errorf("after the restore of one timeline: %v", err)
		}
	})
}

func TestRetiringATimelineKeepsItsRevocations(t *testing.T) {
	t.Parallel()
	for _, keepsCopy := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			kept := newRestoreCluster(t, 1)
			revoked, removed := kept.createToken("anna"), kept.createToken("ben")
			kept.createToken("cleo")
			store := kept.store
			retired := kept.startCopy("staging", kept.prepareUnseen(), store)
			if keepsCopy {
				kept, retired = retired, kept
			}
			orFatal(retired.admin.Control().RemoveToken(t.Context(), &weirv1.RemoveTokenRequest{Id: revoked.About.Id}))(t)
			orFatal(retired.admin.Control().RemovePerson(t.Context(), &weirv1.RemovePersonRequest{Person: "ben"}))(t)
			orFatal(kept.admin.Control().RemovePerson(t.Context(), &weirv1.RemovePersonRequest{Person: "cleo"}))(t)
			time.Sleep(time.Minute)
			returned := kept.createToken("cleo")
			retired.stop("c1")
			if !kept.acceptsToken(revoked.Token) {
				t.Fatal("the timelines have not diverged")
			}
			orFatal(coordinator.RetireTimeline(t.Context(), store, kept.timelineToRetire()))(t)
			time.Sleep(time.Minute)
			if kept.acceptsToken(revoked.Token) || kept.acceptsToken(removed.Token) {
				t.Errorf("keeping the copy: %t; a revocation of the retired timeline is lost", keepsCopy)
			}
			if !kept.acceptsToken(returned.Token) {
				t.Errorf("keeping the copy: %t; an earlier removal has hit a new user", keepsCopy)
			}
		})
	}
}

func TestCopyDoesNotJoinItsOriginal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newRestoreCluster(t, 3)
		directory := d.prepareUnseen()
		before := clusterSeenBy(t, d.admin)
		d.startCopy("staging", directory, d.store)
		moved := &weirv1.Coordinator{Id: "c1", Address: "staging:1", RaftAddress: "staging:2"}
		for _, request := range []*weirv1.JoinClusterRequest{{Timeline: "a-2-b"}, {AppliedIndex: 1e10}} {
			request.Coordinator = moved
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			client := orFatal(control.New(control.Config{Addresses: []string{d.admin.Leader()}, Token: secret, Dial: d.network.Dial}))(t)
			_, err := client.Control().JoinCluster(ctx, request)
			cancel()
			client.Close()
			wantRefusal(t, err, "another timeline")
		}
		if after := clusterSeenBy(t, d.admin); after.CommitIndex != before.CommitIndex {
			t.Errorf("the original changed from %v to %v", before, after)
		}
	})
}

func TestCopyAtTheAddressOfAMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newRestoreCluster(t, 3)
		d.startNode("n1")
		d.awaitSchedulable(d.admin, 1)
		d.stop("c1")
		copied := d.startCopy("c1", d.prepareUnseen(), d.store)
		term := clusterSeenBy(t, copied.admin).Term
		copyHasNode := func() bool {
			nodes := orFatal(copied.admin.Control().ListNodes(t.Context(), &weirv1.ListNodesRequest{}))(t).Nodes
			return slices.ContainsFunc(nodes, (*weirv1.Node).GetConnected)
		}
		for _, id := range []string{"c2", "c3"} { // Members, agent and client all search for a leader.
			d.network.Isolate(id)
			time.Sleep(5 * time.Second)
			d.network.Rejoin(id)
			if members := clusterSeenBy(t, d.admin).Coordinators; len(members) != 3 {
				t.Fatalf("the client has followed the copy: %v", members)
			}
			time.Sleep(10 * time.Second)
		}
		if copyHasNode() {
			t.Error("the agent has left its live timeline")
		}
		if after := clusterSeenBy(t, copied.admin).Term; after != term {
			t.Errorf("the original's Raft messages raised the copy's term from %d to %d", term, after)
		}

		d.stop("c2")
		d.stop("c3")
		time.Sleep(5 * time.Second)
		if !copyHasNode() {
			t.Error("the agent has not followed the restore after the loss of its timeline")
		}
		d.start(d.peers[1])
		d.awaitExit("c2")
	})
}

func TestRehearsalLeavesItsOriginalAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, d := t.Context(), newRestoreCluster(t, 1)
		d.startNode("n1")
		d.addDestination("ops", 80)
		token, run := d.createToken("ada"), d.submitOne()
		d.schedule(ctx, d.admin, "minutely", `{cron: "* * * * *"}`)
		orFatal(0, d.store.Put(ctx, "models/m/digest/weights", []byte("w")))(t)
		time.Sleep(5 * time.Second)
		_, _, err := d.prepare(coordinator.Restoring{Secret: secret, Rehearsal: d.store})
		wantRefusal(t, err, "not empty")

		synctest.Wait()
		listStore := func() string { return fmt.Sprint(orFatal(d.store.List(ctx, ""))(t)) }
		before, store := listStore(), orFatal(blob.Open(ctx, "mem://"))(t)
		directory, _, err := d.prepare(coordinator.Restoring{Secret: secret, Rehearsal: store})
		if after := listStore(); err != nil || after != before {
			t.Fatalf("the original's store was %s and is %s; error: %v", before, after, err)
		}
		orFatal(blob.Stat(ctx, store, "models/m/digest/weights"))(t)
		markers := orFatal(store.List(ctx, "cluster/identity."))(t)
		if len(markers) != 1 || strings.Contains(before, strings.TrimPrefix(markers[0].Key, "cluster/identity.")) {
			t.Errorf("the rehearsal has no ID of its own: %v", markers)
		}

		rehearsal := d.startCopy("staging", directory, store) // Even the original's secret must release nothing.
		api := rehearsal.admin.Control()
		time.Sleep(2 * time.Minute)
		if runs := orFatal(api.ListRuns(ctx, &weirv1.ListRunsRequest{}))(t).Runs; len(runs) != 1 || runs[0].State != weirv1.RunState_RUN_STATE_CANCELLED {
			t.Errorf("runs: %v", runs)
		}
		if webhooks := orFatal(api.ListDestinations(ctx, &weirv1.ListDestinationsRequest{}))(t).Destinations; !webhooks[0].Lost {
			t.Errorf("webhooks: %v", webhooks)
		}
		if nodes := orFatal(api.ListNodes(ctx, &weirv1.ListNodesRequest{}))(t).Nodes; len(nodes) > 0 {
			t.Errorf("nodes: %v", nodes)
		}
		if rehearsal.acceptsToken(token.Token) {
			t.Error("the rehearsal accepts a token of the original")
		}
		orFatal(api.RetryRun(ctx, &weirv1.RetryRunRequest{Run: run.Id}))(t)
		orFatal(0, rehearsal.pruneStore())(t)
		orFatal(0, d.pruneStore())(t)
	})
}
