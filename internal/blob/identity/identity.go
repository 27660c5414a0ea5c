// Package identity keeps a cluster's processes out of a blob store that is not the cluster's own, such as the empty
// mount point of a file system that is not mounted (LA7).
//
// A store carries an empty marker object that is named after the cluster's ID. The marker moves with a copy of the
// store. Every process opens the store through Open, and the resulting Store refuses all calls while the marker is
// missing. That includes reads, because callers take "not found" to mean that data is lost or can be forgotten.
package identity

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/internal/blob"
)

const (
	// Header is the gRPC metadata key under which the leader sends the cluster's ID to agents.
	Header = "weir-cluster-id"
	// Variable is the environment variable in which an agent passes the ID to Weir's own tasks.
	Variable = "WEIR_CLUSTER_ID"

	markerDirectory = "cluster"
)

// markerKey has the ID in the key, so that a check reads no content, and so that a new cluster can reuse a store from
// which its predecessor can still be restored.
func markerKey(cluster string) string { return markerDirectory + "/identity." + cluster }

// Mark gives a store the identity of a cluster.
func Mark(ctx context.Context, store blob.Store, cluster string) error {
	if _, err := store.Create(ctx, markerKey(cluster), nil); err != nil {
		return fmt.Errorf("mark the store of cluster %s: %w", cluster, err)
	}
	return nil
}

// IsMarked reports whether a store has the identity of a cluster.
func IsMarked(ctx context.Context, store blob.Store, cluster string) (bool, error) {
	_, err := blob.Stat(ctx, store, markerKey(cluster))
	if errors.Is(err, blob.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// MissingError reports that the store at URL lacks the identity of Cluster.
type MissingError struct {
	URL, Cluster string
	// Detail describes what was found instead, or is empty.
	Detail string
}

func (e *MissingError) Error() string {
	problem := fmt.Sprintf("%s is not the store of cluster %s", e.URL, e.Cluster)
	if e.Detail != "" {
		problem += " (" + e.Detail + ")"
	}
	return problem + "; mount the store or correct --storage, or see 'weir store adopt --help'"
}

// Unwrap makes callers treat a missing store like an outage, which they retry.
func (e *MissingError) Unwrap() error { return blob.ErrUnavailable }

// IsMissing reports whether err wraps a MissingError.
func IsMissing(err error) bool {
	_, ok := errors.AsType[*MissingError](err)
	return ok
}
