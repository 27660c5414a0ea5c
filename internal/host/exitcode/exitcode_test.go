package exitcode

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
		{storeDown, Unreachable},
		{Usagef("upload: %w", storeDown), Unreachable},
		{Wrap(Usage, fmt.Errorf("upload: %w", status.Error(codes.Unavailable, "no leader"))), Unreachable},
		{Usagef("no such file"), Usage},
	} {
		var exit Error
		if got := FromRPC(c.err); !errors.As(got, &exit) || exit.Code != c.want || strings.Contains(got.Error(), "rpc error") {
			t.Errorf("%v: got %q with exit code %d, want %d", c.err, got, exit.Code, c.want)
		}
	}
}

func TestFromRPCStripsGRPCPrefix(t *testing.T) {
	err := FromRPC(fmt.Errorf("store the files of the run: %w", status.Error(codes.Internal, "the disk is full")))
	if want := "store the files of the run: the disk is full"; err.Error() != want {
		t.Errorf("%q, want %q", err, want)
	}
}
