package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/security/pki"
)

// agentIdentity is how an agent finds its cluster, and shows there who it is.
type agentIdentity struct {
	// join is TOKEN@HOST:PORT, and folder keeps what comes of it.
	join, folder string
	// coordinators are for those that have the secret of the cluster instead.
	coordinators string
	// joined is set for a node that the cluster knows by its certificate.
	joined bool
}

// enter fills in what the cluster says, and returns how to reach it. keep renews the certificate until its context ends.
func (i *agentIdentity) enter(ctx context.Context, cfg *agent.Config) (reach control.Config, keep func(context.Context), err error) {
	i.folder = cmp.Or(i.folder, defaultIdentity(cfg.Node))
	secret := os.Getenv("WEIR_TOKEN")
	if _, err := pki.ParseToken(secret); i.join == "" && secret != "" && err != nil { // not that of a person
		return i.withSecret(cfg, secret)
	}
	known := enroll.NodeConfig{Folder: i.folder, Name: cfg.Node, Host: cfg.Host, Ports: cfg.TaskPorts, Logger: cfg.Logger}
	if i.join != "" {
		invitation, err := enroll.ParseInvitation(i.join)
		if err != nil {
			return reach, nil, usageError("--join: %w", err)
		}
		known.Invitation = &invitation
	}
	node, err := enroll.Join(ctx, known)
	if errors.Is(err, enroll.ErrUnknown) {
		return reach, nil, usageError("this machine has not joined a cluster; run 'weir node token' on a machine in the cluster and run the printed command here, or set WEIR_TOKEN to the cluster secret and pass --coordinators and --storage")
	} else if errors.Is(err, enroll.ErrRemoved) {
		return reach, nil, wrapExit(exitRemoved, err)
	} else if err != nil {
		return reach, nil, err
	}
	i.joined = true
	cfg.Node, cfg.Host, cfg.Certificate = node.Name, node.Host, node.Keys.Own
	cfg.Storage = cmp.Or(cfg.Storage, node.Storage)
	for name, value := range node.Credentials {
		if os.Getenv(name) == "" { // its own go first
			_ = os.Setenv(name, value) // it has no reason to fail
		}
	}
	return control.Config{Addresses: node.Coordinators, Keys: node.Keys}, node.Renew, nil
}

// withSecret is for agents that have the secret of the cluster: their keys follow from it.
func (i *agentIdentity) withSecret(cfg *agent.Config, secret string) (reach control.Config, keep func(context.Context), err error) {
	if cfg.Storage == "" {
		return reach, nil, usageError("--storage is not set; pass the URL of the coordinators' blob store, or use --join, which needs no other flags")
	}
	addresses := strings.Split(cmp.Or(i.coordinators, "127.0.0.1:7070"), ",")
	if cfg.Host == "" {
		if cfg.Host, err = hostToward(addresses); err != nil {
			return reach, nil, err
		}
	}
	cfg.Certificate = ownCertificate(secret, cfg.Node, cfg.Host, cfg.Logger)
	keys := pki.KeyringOf(secret)
	return control.Config{Addresses: addresses, Token: coordinator.NodeToken(secret), Keys: keys}, func(context.Context) {}, nil
}

// hostToward returns the address of this machine at which those reach it that reach the coordinators.
func hostToward(coordinators []string) (string, error) {
	hosts, err := enroll.HostsToward(coordinators)
	if err != nil {
		return "", fmt.Errorf("%w; set the address with --host", err)
	}
	return hosts[0], nil
}

// ownCertificate returns a function that makes certificates for a node that has the secret: the first one when it is needed, others when
// they grow old.
func ownCertificate(secret, node, host string, logger *slog.Logger) func() *tls.Certificate {
	var mu sync.Mutex // guards the following
	var made time.Time
	var own *tls.Certificate
	return func() *tls.Certificate {
		mu.Lock()
		defer mu.Unlock()
		if now := time.Now(); own == nil || now.Sub(made) > pki.RenewAfter {
			authority, err := pki.NewAuthority(secret)
			if err == nil {
				own, err = authority.Own(pki.Identity{Role: pki.Node, Name: node}, []string{host, node}, now)
			}
			if err != nil {
				logger.Error("cannot issue the node's certificate", "error", err)
			}
			made = now
		}
		return own
	}
}

// defaultIdentity returns a folder that outlives the agent and belongs to this node alone.
func defaultIdentity(node string) string {
	return filepath.Join(stateFolder(), "identity", strings.ReplaceAll(node, string(filepath.Separator), "_"))
}

// stateFolder is for what has to outlive processes.
func stateFolder() string {
	state := os.Getenv("XDG_STATE_HOME")
	if home, err := os.UserHomeDir(); state == "" && err == nil {
		state = filepath.Join(home, ".local", "state")
	}
	if state == "" { // services have no home
		state = filepath.Join(os.TempDir(), fmt.Sprintf("weir-%d", os.Getuid()))
	}
	return filepath.Join(state, "weir")
}

// refusable ends an agent whose node was removed from the cluster.
type refusable struct {
	*control.Client
	removed func(error)
}

func (r refusable) Node(ctx context.Context) (weirv1.NodeService_ConnectClient, error) {
	stream, err := r.Client.Node(ctx)
	if code := status.Code(err); code == codes.Unauthenticated || code == codes.PermissionDenied {
		r.removed(wrapExit(exitRemoved, enroll.ErrRemoved))
	}
	return stream, err
}
