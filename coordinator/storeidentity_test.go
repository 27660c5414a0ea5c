package coordinator_test

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/blob/identity"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/memnet"
)

func newBucket(t *testing.T) blob.Store {
	return must(t)(blob.Open(t.Context(), "mem://")).(blob.Store)
}

// guarded wraps a store as 'weir coordinator' does. A coordinator with a plain store marks none, like release 1.0.0.
func guarded(t *testing.T, store blob.Store) blob.Store {
	open := func(context.Context, string) (blob.Store, error) { return store, nil }
	return must(t)(identity.Open(t.Context(), identity.Config{URL: "mem://", Open: open})).(blob.Store)
}

// withSoleCoordinator calls f while a cluster of one coordinator runs, in virtual time.
func withSoleCoordinator(t *testing.T, directory string, store blob.Store, f func(*control.Client)) {
	network := memnet.New()
	stop := startConfig(t, network, coordinator.Config{ID: "c1", Token: "secret", Directory: directory, Peers: peersOf("c1")}, nil, store)
	defer func() { must(t)(nil, stop()) }()
	client := must(t)(control.New(control.Config{Addresses: []string{"c1:1"}, Token: "secret", Dial: network.Dial})).(*control.Client)
	defer client.Close()
	<-time.After(10 * time.Second) // for the election and the first writes of the term
	f(client)
}

func uploadDataset(ctx context.Context, client *control.Client, name string) error {
	if _, err := client.Control().StoreObjects(ctx, &weirv1.StoreObjectsRequest{Contents: [][]byte{[]byte(name)}}); err != nil {
		return err
	}
	file := fmt.Sprintf(`{"$file":"a.txt","bytes":%d,"object":%q}`, len(name), cas.Digest([]byte(name)))
	_, err := client.Control().AddVersion(ctx, &weirv1.AddVersionRequest{Version: &weirv1.NamedVersion{Kind: "data", Name: name, Value: file}})
	return err
}

func listingOf(t *testing.T, store blob.Store, prefix string) string {
	return fmt.Sprint(must(t)(store.List(t.Context(), prefix)))
}

func TestLeaderAdoptsOnlyItsOwnUnmarkedStore(t *testing.T) {
	for name, test := range map[string]struct {
		hasDataset    bool
		lost, refusal string
	}{
		"empty cluster":         {},
		"complete store":        {hasDataset: true},
		"store without archive": {lost: "raft/", refusal: "it lacks the cluster's log archive"},
		"store without files":   {hasDataset: true, lost: cas.Prefix, refusal: "it lacks data old@1"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, directory, store := t.Context(), t.TempDir(), newBucket(t)
				withSoleCoordinator(t, directory, store, func(client *control.Client) {
					if test.hasDataset {
						must(t)(nil, uploadDataset(ctx, client, "old"))
					}
				})
				if test.lost != "" {
					must(t)(nil, blob.DeleteAll(ctx, store, test.lost))
				}
				before := listingOf(t, store, "")
				withSoleCoordinator(t, directory, guarded(t, store), func(client *control.Client) {
					if test.refusal != "" {
						err := uploadDataset(ctx, client, "new")
						if !control.IsStoreUnavailable(status.Convert(err)) || !strings.Contains(err.Error(), test.refusal) {
							t.Fatalf("got %v, want %q", err, test.refusal)
						}
						if after := listingOf(t, store, ""); after != before {
							t.Errorf("the refused store changed from %s to %s", before, after)
						}
						cluster := regexp.MustCompile(`of cluster (\w+)`).FindStringSubmatch(err.Error())[1]
						must(t)(nil, identity.Mark(ctx, store, cluster))
					}
					must(t)(nil, uploadDataset(ctx, client, "new"))
				})
				if listingOf(t, store, "cluster/identity.") == "[]" {
					t.Error("the store has no identity")
				}
			})
		})
	}
}

func TestRestoredClusterKeepsToItsStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, directory, ours, theirs := t.Context(), t.TempDir(), newBucket(t), newBucket(t)
		upload := func(client *control.Client) { must(t)(nil, uploadDataset(ctx, client, "a")) }
		withSoleCoordinator(t, directory, guarded(t, ours), upload)
		withSoleCoordinator(t, t.TempDir(), guarded(t, theirs), upload)
		before := listingOf(t, theirs, "")

		restored, err := coordinator.Restore(ctx, coordinator.Restoring{
			Directory: directory, Blobs: theirs, Dialer: memnet.New(), Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil || !strings.Contains(fmt.Sprint(restored.Problems), "weir store adopt") {
			t.Fatalf("restore with another cluster's store: got %+v, %v", restored, err)
		}
		withSoleCoordinator(t, directory, guarded(t, theirs), func(client *control.Client) {
			if uploadDataset(ctx, client, "b") == nil {
				t.Error("an upload to another cluster's store succeeded")
			}
		})
		if after := listingOf(t, theirs, ""); after != before {
			t.Errorf("the other cluster's store changed from %s to %s", before, after)
		}
		withSoleCoordinator(t, directory, guarded(t, ours), upload)
	})
}
