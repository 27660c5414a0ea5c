package enroll

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/portrange"
	"github.com/weir-ml/weir/internal/security/pki"
)

// NodeConfig describes a machine that joins as a node.
type NodeConfig struct {
	// Invitation is required for the first join. It may be nil afterward.
	Invitation *Invitation
	// Coordinators are addresses that an enrolled node tries after the stored ones, in case the coordinators have moved.
	Coordinators []string
	// Dir is the directory that stores the node's identity.
	Dir  string
	Name string
	// Host is the address to advertise. Default: the machine's first address that the cluster can reach.
	Host string
	// Hostnames are further names and IP addresses for the node's certificate.
	Hostnames []string
	// Ports is the range that other machines must be able to reach.
	Ports  portrange.Range
	Logger *slog.Logger
}

// Node is a machine that belongs to a cluster.
type Node struct {
	Name string
	// Host is the node's advertised address.
	Host string
	// Storage is the URL of the blob store, and Credentials holds the environment variables needed to access it.
	Storage     string
	Credentials map[string]string
	// Coordinators lists the coordinators as host:port.
	Coordinators []string
	// Keys holds the node's current certificate.
	Keys *pki.Keyring

	cfg NodeConfig

	mu       sync.Mutex // guards identity
	identity *identity
}

// ErrNotJoined is returned by Join if there is neither a stored identity nor an invitation.
var ErrNotJoined = errors.New("this machine has not joined a cluster yet")

// ErrCoordinatorName is returned for a requested host name with which the node could pass as a coordinator.
var ErrCoordinatorName = errors.New("a node cannot have a certificate for a coordinator's name; give the gateways a separate name")

// Join enrolls this machine in a cluster. An enrolled node calls it at every start to refresh its configuration, and
// waits indefinitely for the cluster. A first join times out after some seconds.
func Join(ctx context.Context, cfg NodeConfig) (*Node, error) {
	n, err := enter(ctx, cfg)
	if err != nil || len(cfg.Hostnames) == 0 {
		return n, err
	}
	// The leader probes the hosts of the first request and advertises one of them, so only a renewal can add names.
	if err := n.requestUntilAdmitted(ctx, control.Config{Addresses: n.Coordinators, Keys: n.Keys}); err != nil {
		return nil, err
	}
	if name := n.missingHostname(); name != "" {
		return nil, fmt.Errorf("%s: %w", name, ErrCoordinatorName)
	}
	return n, nil
}

// missingHostname returns one of NodeConfig.Hostnames that the leader has omitted from the certificate, or "".
func (n *Node) missingHostname() string {
	for _, name := range n.cfg.Hostnames {
		if n.Keys.Certificate().Leaf.VerifyHostname(name) != nil {
			return name
		}
	}
	return ""
}

// enter obtains a certificate with the stored identity, or else with the invitation.
func enter(ctx context.Context, cfg NodeConfig) (*Node, error) {
	stored, err := readIdentity(cfg.Dir)
	if err != nil {
		return nil, err
	}
	if stored != nil && (cfg.Invitation == nil || stored.belongsTo(cfg.Invitation.Token)) && (cfg.Name == "" || cfg.Name == stored.Name) {
		n, err := rejoin(ctx, cfg, stored)
		if cfg.Invitation == nil || !errors.Is(err, ErrRemoved) {
			return n, err
		}
		cfg.Logger.Info("the cluster has no record of this node; rejoining", "node", stored.Name)
	}
	if cfg.Invitation == nil {
		return nil, ErrNotJoined
	}
	return joinWithToken(ctx, cfg)
}

// joinWithToken enrolls a new node.
func joinWithToken(ctx context.Context, cfg NodeConfig) (*Node, error) {
	token := cfg.Invitation.Token.String()
	keys := pki.KeyringOf(token)
	if err := checkReachable(ctx, cfg.Invitation.Addresses, keys); err != nil {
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
	err = n.requestCertificate(ctx, admissionTimeout, control.Config{Addresses: cfg.Invitation.Addresses, Token: token, Keys: keys})
	if err != nil {
		return nil, rejectionError(err)
	}
	cfg.Logger.Info("joined the cluster", "node", n.Name, "host", n.Host, "identity", cfg.Dir)
	return n, nil
}

// rejoin authenticates with the stored certificate, retrying until a coordinator responds.
func rejoin(ctx context.Context, cfg NodeConfig, stored *identity) (*Node, error) {
	certificate, err := stored.certificate()
	if err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg, identity: stored}
	keys := pki.NewKeyring(stored.Authorities, certificate)
	if err := n.requestUntilAdmitted(ctx, control.Config{Addresses: slices.Concat(stored.Coordinators, cfg.Coordinators), Keys: keys}); err != nil {
		return nil, err
	}
	return n, nil
}

// requestUntilAdmitted repeats requestCertificate until a coordinator responds.
func (n *Node) requestUntilAdmitted(ctx context.Context, cfg control.Config) error {
	for {
		err := n.requestCertificate(ctx, admissionTimeout, cfg)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case control.IsAuthError(err):
			return ErrRemoved
		case !isRetryable(err):
			return rejectionError(err)
		}
		n.cfg.Logger.Warn("waiting for a coordinator to admit this node; if all have moved, pass their addresses with --coordinators", "error", err)
	}
}

// requestCertificate requests admission and a certificate from the leader, and stores the result.
func (n *Node) requestCertificate(ctx context.Context, timeout time.Duration, cfg control.Config) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	key, err := n.identity.privateKey()
	if err != nil {
		return err
	}
	publicKey, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return err
	}
	request := &weirv1.EnterRequest{Role: string(pki.Node), Name: n.identity.Name, PublicKey: publicKey, Ports: n.cfg.Ports.String()}
	if n.Host != "" {
		request.Hosts = append([]string{n.Host}, n.cfg.Hostnames...) // The leader keeps the first host, which tasks already use.
	} else {
		request.Hosts = []string{n.cfg.Host}
		if n.cfg.Host == "" {
			if request.Hosts, err = CandidateHosts(cfg.Addresses); err != nil {
				return fmt.Errorf("%w (set it with --host)", err)
			}
		}
		listener, err := n.cfg.Ports.Listen(n.cfg.Host, portrange.ListenTCP)
		if err != nil {
			return ExplainListen(err, n.cfg.Host)
		}
		server := StartProbeServer(listener)
		defer server.Close()
		request.Doors, request.Number = server.Ports(), server.Nonce
	}
	response, err := requestAdmission(ctx, timeout, cfg, request)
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
	if err := next.save(n.cfg.Dir); err != nil {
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

const (
	// renewCheckInterval is how often Maintain checks the certificate's age.
	renewCheckInterval = time.Hour
	// quickCheckInterval is how often it checks for new coordinators and for a jump of the clock, and repeats a failed renewal.
	quickCheckInterval = 5 * time.Second
)

// Maintain keeps the stored identity current until ctx is done. It renews the certificate whenever that is due, and saves the
// addresses that coordinators returns, so that a restart finds the cluster after all of its coordinators were replaced.
func (n *Node) Maintain(ctx context.Context, coordinators func() []string) {
	ticks, quickTicks := time.Tick(renewCheckInterval), time.Tick(quickCheckInterval)
	for hasFailed := false; ; {
		select {
		case <-ctx.Done():
			n.saveCoordinators(coordinators())
			return
		case <-n.Keys.Outdated():
		case <-quickTicks:
			n.saveCoordinators(coordinators())
			if now, leaf := time.Now(), n.Keys.Certificate().Leaf; !hasFailed && now.After(leaf.NotBefore) && now.Before(leaf.NotAfter) {
				continue
			}
		case <-ticks:
			if time.Now().Before(renewAt(n.Keys.Certificate())) {
				continue
			}
		}
		err := n.requestCertificate(ctx, admissionTimeout, control.Config{Addresses: coordinators(), Keys: n.Keys})
		if err != nil && ctx.Err() == nil && !hasFailed {
			n.cfg.Logger.Warn("cannot renew the node certificate yet", "expires", n.Keys.Certificate().Leaf.NotAfter, "error", err)
		} else if name := n.missingHostname(); err == nil && name != "" {
			n.cfg.Logger.Error("the renewed certificate omits a name that a coordinator now has; give the gateways another", "name", name)
		}
		hasFailed = err != nil
	}
}

// saveCoordinators stores the addresses if the identity lacks one of them.
func (n *Node) saveCoordinators(addresses []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	isNew := func(address string) bool { return !slices.Contains(n.identity.Coordinators, address) }
	if !slices.ContainsFunc(addresses, isNew) {
		return
	}
	next := *n.identity
	next.Coordinators = addresses
	if err := next.save(n.cfg.Dir); err != nil {
		n.cfg.Logger.Debug("cannot save the coordinators' addresses yet", "error", err)
		return
	}
	n.identity = &next
}

// isNonlocalAddress reports whether a listen error means that the address does not belong to this machine.
func isNonlocalAddress(err error) bool {
	return errors.Is(err, syscall.EADDRNOTAVAIL) || errors.As(err, new(*net.DNSError))
}

// ErrRemoved is returned if the cluster no longer recognizes this node.
var ErrRemoved = errors.New("this node was removed from the cluster; " +
	"to rejoin, run 'weir node token' against the cluster, then run the printed join command on this node")

// CandidateHosts returns the addresses that this machine could advertise. The source addresses of the routes to the
// coordinators come first, because machines that reach the coordinators can reach those too. No packets are sent.
func CandidateHosts(coordinators []string) (hosts []string, err error) {
	var failed error
	loopback := ""
	for _, address := range coordinators {
		// Connecting a UDP socket only selects a route.
		conn, err := net.Dial("udp", address)
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		local := conn.LocalAddr().(*net.UDPAddr).IP
		conn.Close()
		if local.IsLoopback() { // Use loopback only if all coordinators are local.
			loopback = local.String()
		} else if !slices.Contains(hosts, local.String()) {
			hosts = append(hosts, local.String())
		}
	}
	if len(hosts) == 0 && loopback != "" {
		return []string{loopback}, nil
	} else if len(hosts) == 0 {
		return nil, fmt.Errorf("detect this machine's address: %w", failed)
	}
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return hosts, nil // The first address nearly always works.
	}
	for _, address := range addresses {
		network, ok := address.(*net.IPNet)
		if !ok || !network.IP.IsGlobalUnicast() || slices.Contains(hosts, network.IP.String()) {
			continue
		}
		hosts = append(hosts, network.IP.String())
	}
	return hosts, nil
}
