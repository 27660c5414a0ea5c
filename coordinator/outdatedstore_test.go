package coordinator

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/identity"
	"github.com/weir-ml/weir/internal/control"
)

// movingCluster has three coordinators, each with a store of its choice. The clock is virtual.
type movingCluster struct {
	*peers
	numUploads int
}

func (m *movingCluster) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// restart stops all coordinators, and starts those that have a store.
func (m *movingCluster) restart(stores map[string]blob.Store) {
	m.stopAll()
	clear(m.running)
	for id, store := range stores {
		m.startWith(id, store)
	}
	time.Sleep(20 * time.Second)
}

func (m *movingCluster) startWith(id string, store blob.Store) {
	open := func(context.Context, string) (blob.Store, error) { return store, nil }
	var err error
	m.blobs, err = identity.Open(m.t.Context(), identity.Config{URL: "mem://", Open: open, FailFast: true})
	m.check(err)
	m.start(id, 1)
}

func (m *movingCluster) copyOf(source blob.Store) blob.Store {
	ctx := m.t.Context()
	target, err := blob.Open(ctx, "mem://")
	m.check(err)
	objects, err := source.List(ctx, "")
	m.check(err)
	for _, o := range objects {
		content, err := source.Get(ctx, o.Key, o.Bytes)
		m.check(err)
		m.check(target.Put(ctx, o.Key, content))
	}
	return target
}

func (m *movingCluster) listing(store blob.Store, prefix string) string {
	objects, err := store.List(m.t.Context(), prefix)
	m.check(err)
	return fmt.Sprint(objects)
}

func (m *movingCluster) upload() error {
	client, err := control.New(control.Config{Addresses: []string{"a:1", "b:1", "c:1"}, Token: "s", Dial: m.network.Dial})
	m.check(err)
	defer client.Close()
	m.numUploads++
	_, err = client.Control().StoreObjects(m.t.Context(), &weirv1.StoreObjectsRequest{Contents: [][]byte{fmt.Append(nil, m.numUploads)}})
	return err
}

func (m *movingCluster) leader() string {
	for id, c := range m.running {
		if c.node.Raft().State() == raft.Leader {
			return id
		}
	}
	return ""
}

func (m *movingCluster) elect(id string) {
	if leader := m.leader(); leader != id {
		m.check(m.running[leader].node.HandOver(m.t.Context(), []string{id}))
	}
	time.Sleep(20 * time.Second)
}

// withMovedStore calls f with a stopped cluster, its store, and a copy.
func withMovedStore(t *testing.T, f func(m *movingCluster, old, moved blob.Store)) {
	synctest.Test(t, func(t *testing.T) {
		m := &movingCluster{peers: newPeers(t)}
		defer m.stopAll()
		old := m.blobs
		m.restart(map[string]blob.Store{"a": old, "b": old, "c": old})
		m.check(m.upload())
		m.restart(nil)
		f(m, old, m.copyOf(old))
	})
}

func TestCoordinatorWithAWrongStoreDoesNotLead(t *testing.T) {
	for _, isCopy := range []bool{true, false} {
		withMovedStore(t, func(m *movingCluster, wrong, moved blob.Store) {
			if !isCopy {
				m.check(blob.DeleteAll(m.t.Context(), wrong, "cluster/"))
				m.check(blob.DeleteAll(m.t.Context(), wrong, "raft/"))
				m.check(identity.Mark(m.t.Context(), wrong, "other"))
			}
			before := m.listing(wrong, "")
			m.restart(map[string]blob.Store{"b": moved, "c": moved})
			m.startWith("a", wrong)
			time.Sleep(20 * time.Second)
			m.elect("a")
			if err := m.upload(); err != nil || m.leader() == "a" {
				m.t.Errorf("copy = %v: %s leads, and the upload returned %v", isCopy, m.leader(), err)
			}
			if after := m.listing(wrong, ""); after != before {
				m.t.Errorf("copy = %v: the wrong store changed from %s to %s", isCopy, before, after)
			}
		})
	}
}

func TestMajorityDecidesBetweenEqualCopies(t *testing.T) {
	for range 4 { // Either coordinator may win the first election.
		withMovedStore(t, func(m *movingCluster, old, moved blob.Store) {
			before := m.listing(old, "raft/") + m.listing(old, "objects/")
			m.restart(map[string]blob.Store{"a": old, "b": moved})
			if err := m.upload(); err == nil || !strings.Contains(err.Error(), "another copy is in use") {
				m.t.Errorf("without a majority, the upload returned %v", err)
			}
			m.startWith("c", moved)
			time.Sleep(time.Minute)
			if err := m.upload(); err != nil || m.leader() == "a" {
				m.t.Errorf("%s leads, and the upload returned %v", m.leader(), err)
			}
			if after := m.listing(old, "raft/") + m.listing(old, "objects/"); after != before {
				m.t.Errorf("the old store changed from %s to %s", before, after)
			}
		})
	}
}

func TestOutdatedStoreIsUsedOnlyAfterAdoption(t *testing.T) {
	withMovedStore(t, func(m *movingCluster, old, moved blob.Store) {
		m.restart(map[string]blob.Store{"a": moved, "b": moved, "c": moved})
		m.check(m.upload())
		before := m.listing(old, "")
		m.restart(map[string]blob.Store{"a": old, "b": old, "c": old})
		leader := m.running[m.leader()]
		term := leader.node.Raft().CurrentTerm()
		if err := m.upload(); err == nil || !strings.Contains(err.Error(), "outdated copy") {
			m.t.Errorf("the upload returned %v", err)
		}
		time.Sleep(time.Minute)
		if after := m.listing(old, ""); after != before || leader.node.Raft().CurrentTerm() != term {
			m.t.Errorf("there was an election, or the old store changed from %s to %s", before, after)
		}
		m.check(AdoptStore(m.t.Context(), old, leader.clusterID()))
		time.Sleep(20 * time.Second)
		for id := range m.running {
			m.elect(id)
			m.check(m.upload())
		}
	})
}

func TestBackupOfARunningStoreBecomesOutdated(t *testing.T) {
	withMovedStore(t, func(m *movingCluster, store, _ blob.Store) {
		m.restart(map[string]blob.Store{"a": store, "b": store, "c": store})
		backup := m.copyOf(store)
		time.Sleep(10 * time.Minute)
		m.submit(m.t.Context())
		time.Sleep(10 * time.Second)
		m.check(m.upload())
		m.restart(map[string]blob.Store{"a": backup, "b": backup, "c": backup})
		if err := m.upload(); err == nil || !strings.Contains(err.Error(), "outdated copy") {
			m.t.Errorf("the upload returned %v", err)
		}
	})
}
