package cli

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weir-ml/weir/internal/control"
)

func TestClusterErrorsKeepTheirExitCodes(t *testing.T) {
	storeDown := control.StoreUnavailable("s3://models", errors.New("does not respond"))
	for _, c := range []struct {
		err  error
		want int
	}{
		{storeDown, exitUnreachable},
		{usageError("upload: %w", storeDown), exitUnreachable},
		{wrapExit(exitUsage, fmt.Errorf("upload: %w", status.Error(codes.Unavailable, "no leader"))), exitUnreachable},
		{usageError("no such file"), exitUsage},
	} {
		var exit exitError
		if got := rpcError(c.err); !errors.As(got, &exit) || exit.code != c.want || strings.Contains(got.Error(), "rpc error") {
			t.Errorf("%v: got %q with exit code %d, want %d", c.err, got, exit.code, c.want)
		}
	}
}
