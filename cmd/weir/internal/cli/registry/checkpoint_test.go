package registry

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
)

// clusterWithStore is a cluster that only reports the URL of its store.
type clusterWithStore struct {
	weirv1.ControlClient
	url string
}

func (c clusterWithStore) GetCluster(context.Context, *weirv1.GetClusterRequest, ...grpc.CallOption) (*weirv1.GetClusterResponse, error) {
	return &weirv1.GetClusterResponse{Storage: c.url}, nil
}

func TestCheckpointCommandsExplainMissingStoreAccess(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer server.Close()
	cluster := clusterWithStore{url: "s3://store?use_path_style=true&region=any&endpoint=" + server.URL}
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	t.Setenv("AWS_PROFILE", "")
	for _, key := range []string{"", "personal"} {
		t.Setenv("AWS_ACCESS_KEY_ID", key)
		t.Setenv("AWS_SECRET_ACCESS_KEY", key)
		if err := withCheckpoint(t.Context(), cluster, "A/train/1", nil); !errors.Is(err, errAdminsOnly) {
			t.Errorf("training, key %q: %v", key, err)
		}
		saved := &weirv1.Checkpoint{Manifest: "checkpoints/A/fit/1/state", File: "state"}
		if err := verifyCommandCheckpoint(t.Context(), cluster, io.Discard, saved); !errors.Is(err, errAdminsOnly) {
			t.Errorf("command, key %q: %v", key, err)
		}
	}
}

// failingCluster is a cluster that cannot list checkpoints.
type failingCluster struct{ weirv1.ControlClient }

func (failingCluster) ListCheckpoints(context.Context, *weirv1.ListCheckpointsRequest, ...grpc.CallOption) (*weirv1.ListCheckpointsResponse, error) {
	return nil, io.ErrUnexpectedEOF
}

func TestCheckpointCommandsStopIfListingFails(t *testing.T) {
	const name = "A/train/1"
	for _, err := range []error{
		showCheckpoint(t.Context(), failingCluster{}, io.Discard, output.Format(""), name),
		verifyCheckpoint(t.Context(), new(cobra.Command), failingCluster{}, []string{name}),
	} {
		if !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("got %v, want the error of the cluster", err)
		}
	}
}
