package enroll

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/portrange"
	"github.com/weir-ml/weir/internal/security/pki"
)

// NodeConfig says which machine offers itself.
type NodeConfig struct {
	// Invitation is needed once. Nil is for a node that has joined.
	Invitation *Invitation
	// Folder keeps its identity.
	Folder string
	Name   string
	// Host is where others reach it. Default: the first of its addresses that they do reach.
	Host string
	// Ports are those that others have to reach.
	Ports  portrange.Range
	Logger *slog.Logger
}

// Node is a machine that belongs to a cluster.
type Node struct {
	Name string
	// Host is the address at which others reach it.
	Host string
	// Storage is the URL of the blob store, and Credentials has the variables of the environment that open it.
	Storage     string
	Credentials map[string]string
	// Coordinators are their addresses, host:port.
	Coordinators []string
	// Keys have its newest certificate.
	Keys *pki.Keyring

	cfg NodeConfig

	mu       sync.Mutex // guards identity
	identity *identity
}

// ErrUnknown says that there is neither an identity nor an invitation.
var ErrUnknown = errors.New("this machine has not joined a cluster yet")

// Join lets a machine into a cluster, or in again: a node that has joined does so at every start, and hears what has changed. It waits for the
// cluster then; a newcomer gives up after some seconds.
func Join(ctx context.Context, cfg NodeConfig) (*Node, error) {
	known, err := readIdentity(cfg.Folder)
	if err != nil {
		return nil, err
	}
	if known != nil && (cfg.Invitation == nil || known.belongsTo(cfg.Invitation.Token)) && (cfg.Name == "" || cfg.Name == known.Name) {
		n, err := comeBack(ctx, cfg, known)
		if cfg.Invitation == nil || !errors.Is(err, ErrRemoved) {
			return n, err
		}
		cfg.Logger.Info("the cluster has no record of this node; rejoining", "node", known.Name)
	}
	if cfg.Invitation == nil {
		return nil, ErrUnknown
	}
	return comeFirst(ctx, cfg)
}

// comeFirst joins with a token.
func comeFirst(ctx context.Context, cfg NodeConfig) (*Node, error) {
	token := cfg.Invitation.Token.String()
	keys := pki.KeyringOf(token)
	if err := greet(ctx, cfg.Invitation.Addresses, keys); err != nil {
		return nil, err
	}
	key, err := pki.NewKey()
	if err != nil {
		return nil, err
	}
	encoded, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg, identity: &identity{Name: cfg.Name, Key: encoded}}
	err = n.enter(ctx, enterTime, control.Config{Addresses: cfg.Invitation.Addresses, Token: token, Keys: keys})
	if err != nil {
		return nil, refusal(err)
	}
	cfg.Logger.Info("joined the cluster", "node", n.Name, "host", n.Host, "identity", cfg.Folder)
	return n, nil
}

// comeBack shows the certificate, as long as nobody answers.
func comeBack(ctx context.Context, cfg NodeConfig, known *identity) (*Node, error) {
	certificate, err := known.certificate()
	if err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg, identity: known}
	keys := pki.NewKeyring(known.Authorities, certificate)
	for {
		err := n.enter(ctx, enterTime, control.Config{Addresses: known.Coordinators, Keys: keys})
		switch {
		case err == nil:
			return n, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case isRefusal(err):
			return nil, ErrRemoved
		case !isLater(err):
			return nil, refusal(err)
		}
		cfg.Logger.Warn("waiting for a coordinator to admit this node", "error", err)
	}
}

// enter shows this machine to the leader, and keeps what it says.
func (n *Node) enter(ctx context.Context, patience time.Duration, cfg control.Config) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	key, err := n.identity.privateKey()
	if err != nil {
		return err
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return err
	}
	request := &weirv1.EnterRequest{Role: string(pki.Node), Name: n.identity.Name, PublicKey: public, Ports: n.cfg.Ports.String()}
	if n.Host != "" {
		request.Hosts = []string{n.Host} // tasks are reached there already
	} else {
		request.Hosts = []string{n.cfg.Host}
		if n.cfg.Host == "" {
			if request.Hosts, err = HostsToward(cfg.Addresses); err != nil {
				return fmt.Errorf("%w (set it with --host)", err)
			}
		}
		listener, err := n.cfg.Ports.Listen(n.cfg.Host, portrange.ListenTCP)
		if err != nil {
			return ExplainListen(err, n.cfg.Host)
		}
		door := OpenDoor(listener)
		defer door.Close()
		request.Doors, request.Number = door.Ports(), door.Number
	}
	response, err := enter(ctx, patience, cfg, request)
	if err != nil {
		return err
	}
	next := &identity{Name: response.GetName(), Key: n.identity.Key, Certificates: response.GetCertificates(), Coordinators: response.GetCoordinators()}
	for _, text := range response.GetAuthorities() {
		digest, err := pki.ParseDigest(text)
		if err != nil {
			return err
		}
		next.Authorities = append(next.Authorities, digest)
	}
	certificate, err := next.certificate()
	if err != nil {
		return fmt.Errorf("the cluster issued an unusable certificate to this node: %w", err)
	}
	if err := next.save(n.cfg.Folder); err != nil {
		return fmt.Errorf("save the node identity: %w (choose another directory with --identity)", err)
	}
	if n.Keys == nil {
		n.Keys = pki.NewKeyring(next.Authorities, certificate)
	} else {
		n.Keys.Set(next.Authorities, certificate)
	}
	for _, problem := range response.GetProblems() {
		n.cfg.Logger.Warn(problem)
	}
	n.identity, n.Name, n.Host = next, response.GetName(), response.GetHost()
	n.Storage, n.Credentials, n.Coordinators = response.GetStorage(), response.GetCredentials(), response.GetCoordinators()
	return nil
}

// renewPause is the time between two looks at the age of a certificate.
const renewPause = time.Hour

// Renew asks for the next certificate when it is time, until ctx ends.
func (n *Node) Renew(ctx context.Context) {
	ticker := time.NewTicker(renewPause)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.Keys.Outdated():
		case <-ticker.C:
			if time.Now().Before(renewAt(n.Keys.Own())) {
				continue
			}
		}
		err := n.enter(ctx, enterTime, control.Config{Addresses: n.Coordinators, Keys: n.Keys})
		if err != nil && ctx.Err() == nil {
			n.cfg.Logger.Warn("cannot renew the node certificate yet", "expires", n.Keys.Own().Leaf.NotAfter, "error", err)
		}
	}
}

// isNoOwnAddress reports whether somebody wanted to listen at the address of another machine.
func isNoOwnAddress(err error) bool {
	var name *net.DNSError
	return errors.Is(err, syscall.EADDRNOTAVAIL) || errors.As(err, &name)
}

// ErrRemoved says that the cluster does not know this node any more.
var ErrRemoved = errors.New("this node was removed from the cluster; to rejoin, run 'weir node token' against the cluster, then run the printed join command on this node")
