package coordinator_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// unlistableStore fails to list while it is down.
type unlistableStore struct {
	blob.Store
	down atomic.Bool
}

func (s *unlistableStore) List(ctx context.Context, prefix string) ([]blob.Object, error) {
	if s.down.Load() {
		return nil, errors.New("the store is down")
	}
	return s.Store.List(ctx, prefix)
}

// statefulSet is a static cluster in virtual time, whose coordinators all have the same configuration.
type statefulSet struct {
	t         *testing.T
	network   *memnet.Network
	store     *unlistableStore
	ids       []string
	bootstrap string
	volumes   map[string]*coordinator.Storage
	stops     map[string]func() error
	token     string // of a user of the first cluster
}

// withStatefulSet calls test with a running cluster of three, whose archive has a user.
func withStatefulSet(t *testing.T, test func(t *testing.T, s *statefulSet)) {
	synctest.Test(t, func(t *testing.T) {
		s := &statefulSet{
			t: t, network: memnet.New(), store: &unlistableStore{Store: must(t)(blob.Open(t.Context(), "mem://")).(blob.Store)},
			ids: []string{"c1", "c2", "c3"}, volumes: make(map[string]*coordinator.Storage), stops: make(map[string]func() error),
		}
		defer func() { s.empty(s.ids...) }()
		s.start(s.ids...)
		client := s.client("secret")
		defer client.Close()
		s.token = must(t)(client.Control().CreateToken(t.Context(), &weirv1.CreateTokenRequest{Person: "ada"})).(*weirv1.CreateTokenResponse).Token
		<-time.After(5 * time.Second) // virtual time, in which the entry is archived
		test(t, s)
	})
}

func (s *statefulSet) start(ids ...string) {
	for _, id := range ids {
		if s.volumes[id] == nil {
			s.volumes[id] = coordinator.NewMemoryStorage()
		}
		cfg := coordinator.Config{ID: id, Token: "secret", Peers: peersOf(s.ids...), Bootstrap: s.bootstrap}
		s.stops[id] = startConfig(s.t, s.network, cfg, s.volumes[id], s.store)
	}
}

// stop returns the errors with which the coordinators have exited.
func (s *statefulSet) stop(ids ...string) (err error) {
	for _, id := range ids {
		if stop := s.stops[id]; stop != nil {
			err = errors.Join(err, stop())
			delete(s.stops, id)
		}
	}
	return err
}

// empty stops coordinators and deletes their volumes.
func (s *statefulSet) empty(ids ...string) {
	s.t.Helper()
	if err := s.stop(ids...); err != nil {
		s.t.Error(err)
	}
	for _, id := range ids {
		delete(s.volumes, id)
	}
}

func (s *statefulSet) client(token string) *control.Client {
	var addresses []string
	for _, peer := range peersOf(s.ids...) {
		addresses = append(addresses, peer.Address)
	}
	return must(s.t)(control.New(control.Config{Addresses: addresses, Token: token, Dial: s.network.Dial})).(*control.Client)
}

// wantUser checks the result of a call with the user's token: OK in the same or a restored cluster, Unauthenticated in
// an empty one, and Unavailable if there is no leader for 20 seconds.
func (s *statefulSet) wantUser(want codes.Code) {
	s.t.Helper()
	client := s.client(s.token)
	defer client.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), 20*time.Second)
	defer cancel()
	if _, err := client.Control().GetCaller(ctx, &weirv1.GetCallerRequest{}); status.Code(err) != want {
		s.t.Fatalf("the user's call: %v, want %v", err, want)
	}
}

// wantComplete waits until all coordinators vote, and checks the user and the number of restores.
func (s *statefulSet) wantComplete(restores int) {
	s.t.Helper()
	client := s.client("secret")
	defer client.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	for ticks := time.Tick(time.Second); ; <-ticks {
		members := must(s.t)(client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{})).(*weirv1.GetClusterResponse).Coordinators
		if len(members) == len(s.ids) && !slices.ContainsFunc(members, func(c *weirv1.Coordinator) bool { return !c.Voter || c.Silent }) {
			break
		}
	}
	s.wantUser(codes.OK)
	if timelines := must(s.t)(s.store.List(ctx, "raft/numbers/")).([]blob.Object); len(timelines) != restores+1 {
		s.t.Errorf("timelines after %d restores: %v", restores, timelines)
	}
}

func TestEmptyCoordinatorsRestoreTheArchive(t *testing.T) {
	withStatefulSet(t, func(t *testing.T, s *statefulSet) {
		s.empty(s.ids...)
		s.store.down.Store(true)
		s.start(s.ids...)
		s.wantUser(codes.Unavailable)
		s.store.down.Store(false)
		s.wantComplete(1)
		s.empty("c1") // The others must have the restored state too.
		s.wantUser(codes.OK)
	})
}

func TestEmptyCoordinatorRejoinsItsLeader(t *testing.T) {
	withStatefulSet(t, func(t *testing.T, s *statefulSet) {
		for _, id := range s.ids {
			s.empty(id)
			s.start(id)
			<-time.After(20 * time.Second) // virtual time for Raft's replication backoff
			s.wantComplete(0)
		}
	})
}

func TestEmptyMajorityWaitsForTheSurvivor(t *testing.T) {
	withStatefulSet(t, func(t *testing.T, s *statefulSet) {
		s.network.Isolate("c3")
		s.empty("c1", "c2")
		s.start("c1", "c2")
		s.wantUser(codes.Unavailable)
		s.network.Rejoin("c3")
		s.wantUser(codes.Unavailable)
		s.empty("c3")
		s.start("c3")
		s.wantComplete(1)
	})
}

func TestUnconfirmedRestoreNeedsTheFlag(t *testing.T) {
	for name, ids := range map[string][]string{"a single coordinator": {"c1"}, "other peers": {"c1", "c2", "c4"}} {
		t.Run(name, func(t *testing.T) {
			withStatefulSet(t, func(t *testing.T, s *statefulSet) {
				s.empty(s.ids...)
				s.ids = ids
				s.start(ids...)
				s.wantUser(codes.Unavailable)
				if err := s.stop(ids...); err == nil || !strings.Contains(err.Error(), "add --bootstrap=restore") {
					t.Fatalf("without the flag: %v", err)
				}
				s.bootstrap = "restore"
				s.start(ids...)
				s.wantComplete(1)
			})
		})
	}
}

func TestBootstrapNewIgnoresTheArchive(t *testing.T) {
	withStatefulSet(t, func(t *testing.T, s *statefulSet) {
		s.empty(s.ids...)
		s.bootstrap = "new"
		s.start(s.ids...)
		s.wantUser(codes.Unauthenticated)
	})
}

func TestNewClusterRefusesTheStoreOfAnother(t *testing.T) {
	for remedy, isDevelopment := range map[string]bool{"--bootstrap=new": false, "weir dev --clean": true} {
		synctest.Test(t, func(t *testing.T) {
			store := newBucket(t)
			withSoleCoordinator(t, t.TempDir(), guarded(t, store), func(*control.Client) {})
			before := listingOf(t, store, "")
			cfg := coordinator.Config{ID: "c1", Token: "another secret", Directory: t.TempDir(), Peers: peersOf("c1"), Development: isDevelopment}
			stop := startConfig(t, memnet.New(), cfg, nil, guarded(t, store))
			<-time.After(10 * time.Second)
			if err := stop(); err == nil || !strings.Contains(err.Error(), remedy) || listingOf(t, store, "") != before {
				t.Errorf("got %v, and the store has %s", err, listingOf(t, store, ""))
			}
		})
	}
}

func TestBootstrapRestoreNeedsAnArchive(t *testing.T) {
	withStatefulSet(t, func(t *testing.T, s *statefulSet) {
		cfg := coordinator.Config{ID: "c4", Token: "another secret", Peers: peersOf("c4"), Bootstrap: "restore"}
		stop := startConfig(t, s.network, cfg, coordinator.NewMemoryStorage(), s.store)
		synctest.Wait()
		if err := stop(); err == nil || !strings.Contains(err.Error(), "no log archive that the cluster secret decrypts") {
			t.Errorf("got %v", err)
		}
	})
}
