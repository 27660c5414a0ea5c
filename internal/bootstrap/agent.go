package bootstrap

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

	"github.com/weir-ml/weir/agent"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/exitcode"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/security/pki"
)

// Agent is how an agent finds its cluster, and shows there who it is.
type Agent struct {
	// Join is TOKEN@HOST:PORT, and folder keeps what comes of it.
	Join, Dir string
	// Coordinators are for those that have the secret of the cluster instead.
	Coordinators string
	// Joined is set for a node that the cluster knows by its certificate.
	Joined bool
}

// Configure fills in what the cluster says, and returns how to reach it. keep renews the certificate until its context ends.
func (i *Agent) Configure(ctx context.Context, cfg *agent.Config) (reach control.Config, keep func(context.Context), err error) {
	i.Dir = cmp.Or(i.Dir, defaultIdentityDir(cfg.Node))
	secret := os.Getenv("WEIR_TOKEN")
	if _, err := pki.ParseToken(secret); i.Join == "" && secret != "" && err != nil { // not that of a person
		return i.configureWithSecret(cfg, secret)
	}
	known := enroll.NodeConfig{Folder: i.Dir, Name: cfg.Node, Host: cfg.Host, Ports: cfg.TaskPorts, Logger: cfg.Logger}
	if i.Join != "" {
		invitation, err := enroll.ParseInvitation(i.Join)
		if err != nil {
			return reach, nil, exitcode.Usagef("--join: %w", err)
		}
		known.Invitation = &invitation
	}
	node, err := enroll.Join(ctx, known)
	if errors.Is(err, enroll.ErrUnknown) {
		return reach, nil, exitcode.Usagef("this machine has not joined a cluster; run 'weir node token' on a machine in the cluster and run the printed command here, or set WEIR_TOKEN to the cluster secret and pass --coordinators and --storage")
	} else if errors.Is(err, enroll.ErrRemoved) {
		return reach, nil, exitcode.Wrap(exitcode.Removed, err)
	} else if err != nil {
		return reach, nil, err
	}
	i.Joined = true
	cfg.Node, cfg.Host, cfg.Certificate = node.Name, node.Host, node.Keys.Own
	cfg.Storage = cmp.Or(cfg.Storage, node.Storage)
	for name, value := range node.Credentials {
		if os.Getenv(name) == "" { // its own go first
			_ = os.Setenv(name, value) // it has no reason to fail
		}
	}
	return control.Config{Addresses: node.Coordinators, Keys: node.Keys}, node.Renew, nil
}

// configureWithSecret is for agents that have the secret of the cluster: their keys follow from it.
func (i *Agent) configureWithSecret(cfg *agent.Config, secret string) (reach control.Config, keep func(context.Context), err error) {
	if cfg.Storage == "" {
		return reach, nil, exitcode.Usagef("--storage is not set; pass the URL of the coordinators' blob store, or use --join, which needs no other flags")
	}
	addresses := strings.Split(cmp.Or(i.Coordinators, "127.0.0.1:7070"), ",")
	if cfg.Host == "" {
		if cfg.Host, err = HostToward(addresses); err != nil {
			return reach, nil, err
		}
	}
	cfg.Certificate = selfIssuedCertificate(secret, cfg.Node, cfg.Host, cfg.Logger)
	keys := pki.KeyringOf(secret)
	return control.Config{Addresses: addresses, Token: coordinator.NodeToken(secret), Keys: keys}, func(context.Context) {}, nil
}

// HostToward returns the address of this machine at which those reach it that reach the coordinators.
func HostToward(coordinators []string) (string, error) {
	hosts, err := enroll.HostsToward(coordinators)
	if err != nil {
		return "", fmt.Errorf("%w; set the address with --host", err)
	}
	return hosts[0], nil
}

// selfIssuedCertificate returns a function that makes certificates for a node that has the secret: the first one when it is needed, others when
// they grow old.
func selfIssuedCertificate(secret, node, host string, logger *slog.Logger) func() *tls.Certificate {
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

// defaultIdentityDir returns a folder that outlives the agent and belongs to this node alone.
func defaultIdentityDir(node string) string {
	return filepath.Join(StateDir(), "identity", strings.ReplaceAll(node, string(filepath.Separator), "_"))
}

// StateDir is for what has to outlive processes.
func StateDir() string {
	state := os.Getenv("XDG_STATE_HOME")
	if home, err := os.UserHomeDir(); state == "" && err == nil {
		state = filepath.Join(home, ".local", "state")
	}
	if state == "" { // services have no home
		state = filepath.Join(os.TempDir(), fmt.Sprintf("weir-%d", os.Getuid()))
	}
	return filepath.Join(state, "weir")
}
