package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/login"
)

// echoLeader is a coordinator that responds with its name and the metadata of the call.
type echoLeader struct {
	weirv1.UnimplementedControlServer
	name string
}

func (l echoLeader) echo(ctx context.Context) string {
	get := func(key string) string { return strings.Join(metadata.ValueFromIncomingContext(ctx, key), "") }
	return fmt.Sprintf("%s %s team=%s short=%s", l.name, get(control.AuthorizationKey), get(control.TeamKey), get(control.ShortKey))
}

func (l echoLeader) GetCluster(ctx context.Context, _ *weirv1.GetClusterRequest) (*weirv1.GetClusterResponse, error) {
	if strings.Contains(l.echo(ctx), "revoked") {
		return nil, status.Error(codes.Unauthenticated, "invalid token")
	}
	return &weirv1.GetClusterResponse{Storage: l.echo(ctx)}, nil
}

func (l echoLeader) ReadFile(_ *weirv1.ReadFileRequest, stream weirv1.Control_ReadFileServer) error {
	return stream.Send(&weirv1.ReadFileResponse{Name: l.echo(stream.Context())})
}

// isolateLogins hides the user's saved logins from the test.
func isolateLogins(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("WEIR_CONTEXT", filepath.Join(dir, "context.json"))
	t.Setenv("HOME", dir)
	for _, name := range []string{"XDG_CACHE_HOME", "WEIR_ADDR", "WEIR_TOKEN", "WEIR_TEAM"} {
		t.Setenv(name, "")
	}
}

// logIn starts an echoLeader and makes it the current cluster, with the token NAME-token.
func logIn(t *testing.T, name string) (address string, server *grpc.Server) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	// A leader accepts a stream by sending its header before it reads the request.
	accept := func(service any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		return errors.Join(stream.SendHeader(nil), handle(service, stream))
	}
	server, address = grpc.NewServer(grpc.StreamInterceptor(accept)), listener.Addr().String()
	weirv1.RegisterControlServer(server, echoLeader{name: name})
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	if err := (login.Cluster{Name: name, Addresses: []string{address}, Token: name + "-token"}).MakeCurrent(); err != nil {
		t.Fatal(err)
	}
	return address, server
}

func TestDialSelectsClusterTokenAndTeam(t *testing.T) {
	isolateLogins(t)
	staging, _ := logIn(t, "staging")
	logIn(t, "prod")
	environment := map[string]string{"WEIR_ADDR": staging, "WEIR_TOKEN": "env-token", "WEIR_TEAM": "speech"}
	for name, c := range map[string]struct {
		cfg         client.DialConfig
		environment map[string]string
		want        string
	}{
		"current login":  {client.DialConfig{}, nil, "prod Bearer prod-token team="},
		"saved login":    {client.DialConfig{Cluster: "staging"}, nil, "staging Bearer staging-token team="},
		"token and team": {client.DialConfig{Token: "t", Team: "vision"}, nil, "prod Bearer t team=vision"},
		"addresses":      {client.DialConfig{Addresses: []string{staging}, Token: "t"}, nil, "staging Bearer t team="},
		"environment":    {client.DialConfig{}, environment, "staging Bearer env-token team=speech"},
		"config wins":    {client.DialConfig{Cluster: "prod", Team: "vision"}, environment, "prod Bearer prod-token team=vision"},
	} {
		t.Run(name, func(t *testing.T) {
			for name, value := range c.environment {
				t.Setenv(name, value)
			}
			dialCtx, cancel := context.WithCancel(t.Context())
			conn, err := client.Dial(dialCtx, c.cfg)
			cancel() // The connection outlives this context.
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			want := c.want + " short="
			if response, err := conn.GetCluster(t.Context(), &weirv1.GetClusterRequest{}); response.GetStorage() != want {
				t.Errorf("unary call: got %q, %v; want %q", response.GetStorage(), err, want)
			}
			stream, err := conn.ReadFile(t.Context(), &weirv1.ReadFileRequest{})
			if err != nil {
				t.Fatal(err)
			}
			if response, err := stream.Recv(); response.GetName() != want {
				t.Errorf("stream: got %q, %v; want %q", response.GetName(), err, want)
			}
		})
	}
}

func TestDialErrors(t *testing.T) {
	expect := func(cfg client.DialConfig, want string) {
		t.Helper()
		if _, err := client.Dial(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", cfg, err, want)
		}
	}
	isolateLogins(t)
	expect(client.DialConfig{}, "no cluster is configured")

	address, server := logIn(t, "prod")
	expect(client.DialConfig{Cluster: "staging"}, `cluster "staging" is not saved`)
	expect(client.DialConfig{Addresses: []string{address}}, "requires Token")
	expect(client.DialConfig{Addresses: []string{address}, Token: "t", Cluster: "prod"}, "cannot be combined")
	expect(client.DialConfig{Token: "revoked"}, "rejected the token: invalid token")

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := client.Dial(canceled, client.DialConfig{}); !errors.Is(err, context.Canceled) {
		t.Errorf("canceled context: got %v", err)
	}

	server.Stop()
	expect(client.DialConfig{}, "cannot reach a coordinator at "+address)
}
