package cli

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// remover is a cluster with deployments.
type remover struct {
	weirv1.ControlClient
	names []string
}

func (r *remover) DeleteDeployment(_ context.Context, request *weirv1.DeleteDeploymentRequest, _ ...grpc.CallOption) (*weirv1.DeleteDeploymentResponse, error) {
	i := slices.Index(r.names, request.GetName())
	if i < 0 {
		return nil, status.Errorf(codes.NotFound, "there is no deployment %q", request.GetName())
	}
	r.names = slices.Delete(r.names, i, i+1)
	return new(weirv1.DeleteDeploymentResponse), nil
}

func TestManyDeploymentsAreRemovedAtOnceWhateverIsMissing(t *testing.T) {
	cluster := &remover{names: []string{"a", "b", "c"}}
	var out strings.Builder
	err := removeDeployments(t.Context(), cluster, &out, []string{"a", "x", "c", "y"})
	var exit exitError // is what people see
	if want := "there is no deployment \"x\"\nthere is no deployment \"y\""; !errors.As(err, &exit) || exit.Error() != want {
		t.Errorf("it says %v, want %s", err, want)
	}
	if !slices.Equal(cluster.names, []string{"b"}) {
		t.Errorf("%q are left, want b", cluster.names)
	}
	if want := "stopping deployment a\nstopping deployment c\n"; out.String() != want {
		t.Errorf("it prints %q, want %q", out.String(), want)
	}
}
