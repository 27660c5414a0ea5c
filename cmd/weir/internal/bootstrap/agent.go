package bootstrap

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-ml/weir/agent"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/security/pki"
)

// Agent holds the settings with which an agent finds its cluster and authenticates to it.
type Agent struct {
	// Join is TOKEN@HOST:PORT, and Dir is the directory that stores the resulting identity.
	Join, Dir string
	// Coordinators is a comma-separated list of addresses. An agent that has joined also tries its stored ones.
	Coordinators string
	// Hostnames are further names and IP addresses for the node's certificate.
	Hostnames []string
	// Joined is set by Configure if the node authenticates with a certificate from a join.
	Joined bool
}

// Maintenance keeps a node's identity current until ctx is canceled. coordinators returns the addresses that the agent knows.
type Maintenance func(ctx context.Context, coordinators func() []string)

// Configure completes cfg with the node's identity and the cluster's settings, and returns the client configuration for
// the coordinators.
func (a *Agent) Configure(ctx context.Context, cfg *agent.Config) (clientConfig control.Config, maintain Maintenance, err error) {
	a.Dir = cmp.Or(a.Dir, defaultIdentityDir(cfg.Node))
	secret := os.Getenv("WEIR_TOKEN")
	if _, err := pki.ParseToken(secret); a.Join == "" && secret != "" && err != nil { // the cluster secret, not a user's token
		return a.configureWithSecret(cfg, secret)
	}
	nodeConfig := enroll.NodeConfig{Dir: a.Dir, Name: cfg.Node, Host: cfg.Host, Hostnames: a.Hostnames, Ports: cfg.TaskPorts, Logger: cfg.Logger}
	nodeConfig.Coordinators = append(addressesIn(a.Coordinators), addressesIn(a.Join)...)
	if a.Join != "" {
		invitation, err := enroll.ParseInvitation(a.Join)
		if err != nil {
			return clientConfig, nil, exitcode.Usagef("--join: %w", err)
		}
		nodeConfig.Invitation = &invitation
	}
	node, err := enroll.Join(ctx, nodeConfig)
	if errors.Is(err, enroll.ErrNotJoined) {
		return clientConfig, nil, exitcode.Usagef("this machine has not joined a cluster; " +
			"run 'weir node token' on a machine in the cluster and run the printed command here, " +
			"or set WEIR_TOKEN to the cluster secret and pass --coordinators and --storage")
	} else if errors.Is(err, enroll.ErrRemoved) {
		return clientConfig, nil, exitcode.Wrap(exitcode.Removed, err)
	} else if err != nil {
		return clientConfig, nil, err
	}
	a.Joined = true
	cfg.Node = node.Name
	cfg.Host = node.Host
	cfg.Certificate = node.Keys.Certificate
	cfg.Storage = cmp.Or(cfg.Storage, node.Storage)
	err = bucket.Adopt(node.Credentials)
	cfg.StoreKeys = bucket.AdoptedKeysDigest(node.Credentials)
	return control.Config{Addresses: node.Coordinators, Keys: node.Keys}, node.Maintain, err
}

// configureWithSecret configures an agent that has the cluster secret, from which it derives its keys.
func (a *Agent) configureWithSecret(cfg *agent.Config, secret string) (clientConfig control.Config, maintain Maintenance, err error) {
	if cfg.Storage == "" {
		return clientConfig, nil, exitcode.Usagef(
			"--storage is not set; pass the URL of the coordinators' blob store, or use --join, which needs no other flags")
	}
	addresses := strings.Split(cmp.Or(a.Coordinators, "127.0.0.1:7070"), ",")
	if cfg.Host == "" {
		if cfg.Host, err = HostToward(addresses); err != nil {
			return clientConfig, nil, err
		}
	}
	// The secret can sign any certificate, so this only catches a mistake.
	for _, address := range addresses {
		host, _, _ := net.SplitHostPort(address) // An invalid address is reported when the agent connects.
		if !pki.SameHost(host, cfg.Host) && slices.ContainsFunc(a.Hostnames, func(name string) bool { return pki.SameHost(name, host) }) {
			return clientConfig, nil, fmt.Errorf("%s: %w", host, enroll.ErrCoordinatorName)
		}
	}
	cfg.Certificate = selfIssuedCertificate(secret, cfg.Node, append([]string{cfg.Host, cfg.Node}, a.Hostnames...), cfg.Logger)
	keys := pki.KeyringOf(secret)
	return control.Config{Addresses: addresses, Token: coordinator.NodeToken(secret), Keys: keys}, func(context.Context, func() []string) {}, nil
}

// HostToward returns this machine's address on the network that leads to the coordinators.
func HostToward(coordinators []string) (string, error) {
	hosts, err := enroll.CandidateHosts(coordinators)
	if err != nil {
		return "", fmt.Errorf("%w; set the address with --host", err)
	}
	return hosts[0], nil
}

// selfIssuedCertificate returns a function that issues the node's certificate from the cluster secret on first use, and
// renews it after pki.RenewAfter.
func selfIssuedCertificate(secret, node string, hosts []string, logger *slog.Logger) func() *tls.Certificate {
	var mu sync.Mutex // guards issued and cert
	var issuedAt time.Time
	var cert *tls.Certificate
	return func() *tls.Certificate {
		mu.Lock()
		defer mu.Unlock()
		if now := time.Now(); cert == nil || now.Sub(issuedAt) > pki.RenewAfter {
			authority, err := pki.NewAuthority(secret)
			if err == nil {
				cert, err = authority.IssueWithKey(pki.Identity{Role: pki.Node, Name: node}, hosts, now)
			}
			if err != nil {
				logger.Error("cannot issue the node's certificate", "error", err)
			}
			issuedAt = now
		}
		return cert
	}
}

// ServingDir returns the default directory of the gateway and the serving processes. Call it after Configure.
//
// Its name depends on the node and the store, because agents of several clusters may share a machine. A node that has joined
// then keeps that directory, so that it still finds its processes after the store has moved.
func (a *Agent) ServingDir(cfg *agent.Config) string {
	digest := sha256.Sum256([]byte(cfg.Node + "\x00" + cfg.Storage))
	name := hex.EncodeToString(digest[:6])
	if a.Joined {
		record := filepath.Join(a.Dir, "serving")
		if kept, err := os.ReadFile(record); err == nil && len(kept) == len(name) && filepath.IsLocal(string(kept)) {
			name = string(kept)
		} else if err := atomicfile.Replace(record, []byte(name)); err != nil {
			cfg.Logger.Warn("cannot record the serving directory; pass --serving before you move the store", "error", err)
		}
	}
	return filepath.Join(StateDir(), "serving", name)
}

// defaultIdentityDir returns a persistent directory that is specific to the node.
func defaultIdentityDir(node string) string {
	return filepath.Join(StateDir(), "identity", strings.ReplaceAll(node, string(filepath.Separator), "_"))
}

// StateDir returns the directory for state that must survive restarts, following the XDG base directory specification.
func StateDir() string {
	state := os.Getenv("XDG_STATE_HOME")
	if home, err := os.UserHomeDir(); state == "" && err == nil {
		state = filepath.Join(home, ".local", "state")
	}
	if state == "" { // System services may have no home directory.
		state = filepath.Join(os.TempDir(), fmt.Sprintf("weir-%d", os.Getuid()))
	}
	return filepath.Join(state, "weir")
}
