package coordinator

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/identity"
	"github.com/weir-ml/weir/internal/control"
)

// mount is one machine's view of a store. Each call of an identity.Store begins with a listing.
type mount struct {
	blob.Store
	hangs    atomic.Bool
	repaired <-chan struct{}
}

func (m *mount) List(ctx context.Context, prefix string) ([]blob.Object, error) {
	if m.hangs.Load() {
		<-m.repaired
	}
	return m.Store.List(ctx, prefix)
}

func TestLeaderWithAHungStoreYieldsOnlyToAWorkingOne(t *testing.T) {
	for _, hangsForAll := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			p, repaired := newPeers(t), make(chan struct{})
			defer p.stopAll()
			defer close(repaired)
			shared, mounts := p.blobs, make(map[string]*mount)
			for id := range p.storage {
				m := &mount{Store: shared, repaired: repaired}
				mounts[id] = m
				open := func(context.Context, string) (blob.Store, error) { return m, nil }
				dir := t.TempDir()
				if _, err := blob.Open(t.Context(), blob.DirectoryURL(dir)); err != nil { // makes it look like a store
					t.Fatal(err)
				}
				p.blobs, _ = identity.Open(t.Context(), identity.Config{URL: blob.DirectoryURL(dir), Open: open, FailFast: true})
				p.start(id, 1)
			}
			_, leader := p.submit(t.Context())
			term := leader.node.Raft().CurrentTerm()
			for id, m := range mounts {
				m.hangs.Store(hangsForAll || id == leader.cfg.ID)
			}
			client, err := control.New(control.Config{Addresses: []string{"a:1", "b:1", "c:1"}, Token: "s", Dial: p.network.Dial})
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			upload := func() error {
				_, err := client.Control().StoreObjects(t.Context(), &weirv1.StoreObjectsRequest{Contents: [][]byte{[]byte("data")}})
				return err
			}
			start := time.Now()
			if err := upload(); (err != nil) != hangsForAll {
				t.Errorf("hangs for all = %v: the upload at the start of the hang returned %v", hangsForAll, err)
			}
			time.Sleep(time.Until(start.Add(25 * time.Second))) // virtual time
			err = upload()
			hasYielded := leader.node.Raft().CurrentTerm() != term
			if (err != nil) != hangsForAll || hasYielded == hangsForAll || time.Since(start) > 30*time.Second {
				t.Errorf("hangs for all = %v: after %s, the upload returned %v, and yielded = %v", hangsForAll, time.Since(start), err, hasYielded)
			}
		})
	}
}
