package daemon

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/identity"
	"github.com/weir-ml/weir/internal/wait"
)

// taskStoreTimeout is how long a task's call waits for a missing store. It matches the wait for a bucket during an
// outage.
const taskStoreTimeout = 90 * time.Second

// openCoordinatorStore opens the store of a coordinator, which learns the cluster's ID later. Its callers retry during a hang.
func openCoordinatorStore(ctx context.Context, url string, logger *slog.Logger) (*identity.Store, error) {
	return identity.Open(ctx, identity.Config{URL: url, Open: bucket.Open, FailFast: true, Logger: logger})
}

// openAgentStore opens the store of an agent, which learns the cluster's ID later. The outputs of commands wait during a hang.
func openAgentStore(ctx context.Context, url string, logger *slog.Logger) (*identity.Store, error) {
	return identity.Open(ctx, identity.Config{URL: url, Open: bucket.Open, Logger: logger})
}

// openClusterStore opens the store for a task, which has received the cluster's ID from its agent.
func openClusterStore(ctx context.Context, url, cluster string, logger *slog.Logger) (blob.Store, error) {
	store, err := identity.Open(ctx, identity.Config{URL: url, Open: bucket.Open, Timeout: taskStoreTimeout, Logger: logger})
	if err != nil {
		return nil, err
	}
	store.Bind(identity.Cluster(cluster))
	return store, nil
}

// storeBinder is a client that binds an agent's store to the cluster ID that the leader sends on each new stream.
type storeBinder struct {
	agent.Coordinators
	store *identity.Store
}

func (b storeBinder) Node(ctx context.Context) (weirv1.NodeService_ConnectClient, error) {
	stream, err := b.Coordinators.Node(ctx)
	if err != nil {
		return nil, err
	}
	header, err := stream.Header()
	if err != nil {
		return nil, err
	}
	b.store.Bind(identity.Cluster(strings.Join(header.Get(identity.Header), "")))
	return stream, nil
}

// awaitLeader returns when the store is bound, or ctx is canceled. It does not register the node.
func (b storeBinder) awaitLeader(ctx context.Context, logger *slog.Logger) {
	ctx, closeStream := context.WithCancel(ctx)
	defer closeStream()
	for {
		_, err := b.Node(ctx)
		if err == nil || !wait.Sleep(ctx, time.Second) {
			return
		}
		logger.Warn("no leader; tasks keep running", "error", err)
	}
}
