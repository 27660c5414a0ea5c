package cluster_test

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/control"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// join starts a coordinator with an empty log that joins the cluster through the addresses in others.
func (c *cluster) join(id string, others []string) {
	c.t.Helper()
	peer := coordinator.Peer{ID: id, Address: id + ":1", RaftAddress: id + ":2"}
	c.storage[id] = coordinator.NewMemoryStorage()
	c.launch(peer, coordinator.Config{Peers: []coordinator.Peer{peer}, Join: others})
	c.t.Cleanup(func() { c.stop(id) })
}

// remove removes a coordinator from the cluster.
func (c *cluster) remove(client *control.Client, id string) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	_, err := client.Control().RemoveCoordinator(ctx, &weirv1.RemoveCoordinatorRequest{RequestId: rand.Text(), Id: id})
	return err
}

// awaitExit fails the test unless a coordinator exits within five seconds.
func (c *cluster) awaitExit(id string) {
	c.t.Helper()
	const timeout = 5 * time.Second
	select {
	case <-c.exited[id]:
	case <-time.After(timeout):
		c.t.Fatalf("coordinator %s still runs %v after it was removed", id, timeout)
	}
}

// awaitMembers waits until exactly the given coordinators are voters.
func (c *cluster) awaitMembers(client *control.Client, want ...string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	for {
		response, err := client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{})
		if err != nil {
			c.t.Fatalf("members are not %v: %v", want, err)
		}
		var got []string
		for _, member := range response.Coordinators {
			if member.Voter {
				got = append(got, member.Id)
			}
		}
		if slices.Equal(got, want) {
			return
		}
		<-time.After(100 * time.Millisecond)
	}
}

func (c *cluster) otherPeers(id string) []string {
	var ids []string
	for _, peer := range c.peers {
		if peer.ID != id {
			ids = append(ids, peer.ID)
		}
	}
	return ids
}

func TestRemovedCoordinatorExits(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(c *cluster) (id string){
		"leader": func(c *cluster) string {
			leader := c.leader()
			if err := c.remove(c.client(secret), leader); err != nil {
				c.t.Fatal(err)
			}
			return leader
		},
		"follower": func(c *cluster) string {
			follower := c.otherPeers(c.leader())[0]
			if err := c.remove(c.client(secret), follower); err != nil {
				c.t.Fatal(err)
			}
			return follower
		},
		"partitioned leader": func(c *cluster) string {
			leader := c.leader()
			c.network.Isolate(leader)
			if err := c.remove(c.client(secret), leader); err != nil {
				c.t.Fatal(err)
			}
			<-time.After(time.Minute)
			c.network.Rejoin(leader)
			return leader
		},
		"stopped follower": func(c *cluster) string {
			follower := c.otherPeers(c.leader())[0]
			c.stop(follower)
			if err := c.remove(c.client(secret), follower); err != nil {
				c.t.Fatal(err)
			}
			c.start(c.peers[slices.IndexFunc(c.peers, func(p coordinator.Peer) bool { return p.ID == follower })])
			return follower
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				id := remove(c)
				c.awaitExit(id)
				c.awaitMembers(c.client(secret), c.otherPeers(id)...)
			})
		})
	}
}

// TestEveryCoordinatorIsReplaced replaces all three coordinators in turn, while an agent that was configured with only
// the original ones stays connected.
func TestEveryCoordinatorIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.network.SetLatency(time.Millisecond)
		node := c.startNode("n1")
		client := c.client(secret)
		old := c.submit(client, oneCommand, nil)
		for i, replacement := range []string{"c4", "c5", "c6"} {
			dead := c.peers[i].ID
			c.stop(dead) // permanently
			if err := c.remove(client, dead); err != nil {
				t.Fatal(err)
			}
			c.join(replacement, client.Addresses())
			want := []string{"c1", "c2", "c3", "c4", "c5", "c6"}[i+1 : i+4]
			c.awaitMembers(client, want...)
		}
		// The client and the agent have learned the new addresses.
		run := c.watch(client, c.submit(client, oneCommand, nil).Id, nil)
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || run.Number != old.Number+1 {
			t.Error(describe(run))
		}
		node.stop()

		// The new coordinators have stored the membership, so they can restart although their join addresses are dead.
		var replacements []coordinator.Peer
		for _, id := range []string{"c4", "c5", "c6"} {
			c.stop(id)
			replacements = append(replacements, coordinator.Peer{ID: id, Address: id + ":1", RaftAddress: id + ":2"})
		}
		for _, peer := range replacements {
			c.launch(peer, coordinator.Config{Peers: []coordinator.Peer{peer}, Join: c.addresses()})
		}
		c.awaitMembers(client, "c4", "c5", "c6")
	})
}

const oneCommand = "{apiVersion: weir/v1, kind: Workflow, name: x, steps: {a: {operator: command, with: {command: [output, '{}']}}}}"

func TestUnsafeMembershipChangesAreRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		leader := c.leader()
		others := c.otherPeers(leader)
		c.stop(others[0])
		<-time.After(10 * time.Second)
		err := c.remove(c.client(secret), others[1])
		if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "remove "+others[0]+" first") {
			t.Errorf("removing a coordinator that the quorum needs: %v", err)
		}
		if err := c.remove(c.client(secret), "c9"); status.Code(err) != codes.NotFound {
			t.Errorf("removing an unknown coordinator: %v", err)
		}
		// A member that lost its log must not rejoin under the same id.
		peer := coordinator.Peer{ID: others[0], Address: "new:1", RaftAddress: "new:2"}
		listener, raftListener := c.listen(peer.Address), c.listen(peer.RaftAddress)
		repeated, err := coordinator.New(
			coordinator.Config{ID: peer.ID, Peers: []coordinator.Peer{peer}, Join: c.addresses(), Token: secret},
			coordinator.Network{Listener: listener, RaftListener: raftListener, Dial: c.network.Host("new").Dial},
			coordinator.NewMemoryStorage(), c.blobs, c.logger)
		if err != nil {
			t.Fatal(err)
		}
		if err := repeated.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "weir coordinator remove "+peer.ID) {
			t.Errorf("joining as a member that lost its log: %v", err)
		}
	})
}
