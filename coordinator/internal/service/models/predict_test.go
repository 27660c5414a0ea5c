package models

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/routing"
	"github.com/weir-ml/weir/internal/test/memnet"
	"github.com/weir-ml/weir/state"
)

// A client that gets Unavailable tries other coordinators, unless the error names this one as the leader.
func TestGatewayErrorsNameTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		store := fsm.New(changefeed.New(), nil)
		cfg := leader.Config{ID: "c1", Address: "c1:1", Dial: network.Dial}
		c := &call{Term: leader.New(t.Context(), cfg, leader.Deps{Store: store, Keyring: keyring.New("s")})}
		c.Service = &Service{routing: routing.New(c.Term, store)}
		request := func() (*gatewayResponse, error) {
			return c.callGateway(t.Context(), http.MethodPost, "/v2/models/digits/infer", nil, nil)
		}
		if _, err := request(); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("without a gateway: %v", err)
		}
		node := &weirv1.Node{Name: "n1", Gateway: "n1:8000", Capacity: &weirv1.Resources{CpuMillis: 1000}}
		store.Exclusive(func(m *state.Machine) {
			if err := m.Apply(1, &weirv1.Entry{Format: state.Format, Time: timestamppb.Now(), Command: &weirv1.Entry_NodeJoined{NodeJoined: node}}).Err; err != nil {
				t.Fatal(err)
			}
		})
		wantRedirect := func(err error, want string) {
			t.Helper()
			details := status.Convert(err).Details()
			if len(details) != 1 || details[0].(*weirv1.LeaderHint).Address != "c1:1" || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v with %v, want %q", err, details, want)
			}
		}
		_, err := request()
		wantRedirect(err, "no gateway is reachable")

		listener, err := network.Listen("n1:8000")
		if err != nil {
			t.Fatal(err)
		}
		ready := time.Now().Add(10 * time.Second)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			select {
			case <-r.Context().Done():
			case <-time.After(time.Until(ready)):
				_, _ = io.WriteString(w, r.URL.Path)
			}
		})}
		go server.Serve(listener)
		defer server.Shutdown(context.WithoutCancel(t.Context()))
		_, err = request()
		wantRedirect(err, "must be loaded first")
		time.Sleep(time.Until(ready))
		if resp, err := request(); err != nil || string(resp.body) != "/v2/models/digits/infer" {
			t.Errorf("with the model loaded: %v, %v", resp, err)
		}
	})
}
