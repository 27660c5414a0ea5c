package bootstrap

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
)

// tokenCounter counts the user tokens that are requested.
type tokenCounter struct {
	weirv1.ControlClient
	tokens int
}

func (c *tokenCounter) CreateToken(context.Context, *weirv1.CreateTokenRequest, ...grpc.CallOption) (*weirv1.CreateTokenResponse, error) {
	c.tokens++
	return new(weirv1.CreateTokenResponse), nil
}

func (*tokenCounter) CreateJoinToken(context.Context, *weirv1.CreateJoinTokenRequest, ...grpc.CallOption) (*weirv1.CreateJoinTokenResponse, error) {
	return &weirv1.CreateJoinTokenResponse{Coordinators: []string{"c1:7070"}}, nil
}

func TestRestoredClusterGetsAnAdminOnlyWithoutItsSecret(t *testing.T) {
	t.Setenv("WEIR_TOKEN", "")
	for _, c := range []struct {
		files  []string
		want   string
		tokens int
	}{
		{nil, "A new cluster", 1},
		{[]string{SecretFile}, "A new cluster", 1},
		{[]string{RestoredFile, SecretFile}, "The cluster was restored. ", 0},
		{[]string{RestoredFile}, "The cluster was restored without its secret", 1},
	} {
		cfg := coordinator.Config{Directory: t.TempDir(), Storage: "file://" + t.TempDir()}
		for _, name := range c.files {
			if err := os.WriteFile(filepath.Join(cfg.Directory, name), []byte("content"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 { // The coordinator may stop before it has written the text.
			if _, err := (Coordinator{Host: "127.0.0.1", Port: 7070}).Configure(t.Context(), &cfg); err != nil {
				t.Fatal(err)
			}
		}
		record, err := ReadRecord(cfg.Directory)
		if err != nil {
			t.Fatal(err)
		}
		client := new(tokenCounter)
		text, err := composeInstructions(t.Context(), client, cfg, record)
		if err != nil || !strings.HasPrefix(text, c.want) || client.tokens != c.tokens {
			t.Errorf("with %v: %d tokens, %q, %v", c.files, client.tokens, text, err)
		}
	}
}
