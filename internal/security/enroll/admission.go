package enroll

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// handshakeTimeout limits the TLS handshake with the coordinators of an invitation. admissionTimeout limits the wait
	// for a leader to be elected and admit the machine.
	handshakeTimeout = 5 * time.Second
	admissionTimeout = 20 * time.Second
	// nameReleaseTimeout is how long to wait for a previous agent with the same name to disconnect.
	nameReleaseTimeout = 5 * time.Second
)

// checkReachable verifies that at least one address leads to a coordinator of the cluster. Its error is user-facing.
func checkReachable(ctx context.Context, addresses []string, keys *pki.Keyring) error {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	results := make(chan error, len(addresses))
	for _, address := range addresses {
		go func() { // exits when ctx is done
			conn, err := pki.Dialer{Keys: keys, AlwaysTLS: true}.Connect(ctx, address)
			if err == nil {
				_ = conn.Close() // only the handshake was needed
			}
			results <- explainHandshakeError(address, err)
		}()
	}
	var errs []error
	for range addresses {
		err := <-results
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func explainHandshakeError(address string, err error) error {
	var opErr *net.OpError
	var name *net.DNSError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, pki.ErrUntrusted):
		return fmt.Errorf("the server at %s does not belong to the cluster that issued this token; "+
			"check the address, or get a new join command from 'weir node token' (%w)", address, err)
	case errors.Is(err, pki.ErrNotValidNow):
		return fmt.Errorf("%s: %w", address, err)
	case errors.As(err, &name):
		return fmt.Errorf("cannot resolve the host name in %s: %w", address, name)
	case errors.As(err, &opErr) && opErr.Op == "dial", errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		_, port, _ := net.SplitHostPort(address)
		return fmt.Errorf("cannot reach a coordinator at %s: %w; check that 'weir coordinator' is running there and that port %s is open to this machine",
			address, explainDialError(err), port)
	}
	return fmt.Errorf("the server at %s is not a coordinator, or runs a release without certificates: %w", address, err)
}

// requestAdmission asks the leader to admit this machine, and gives up after timeout.
func requestAdmission(ctx context.Context, timeout time.Duration, cfg control.Config, request *weirv1.EnterRequest) (*weirv1.EnterResponse, error) {
	client, err := control.New(cfg)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	start := time.Now()
	// The leader interprets the age of this timestamp as clock skew. An attempt times out before the age reaches
	// warnSkew.
	stamp := control.BeforeAttempt{Update: func() { request.Clock = timestamppb.Now() }}
	for {
		response, err := weirv1.NewMachineServiceClient(client.Conn()).Enter(ctx, request, stamp)
		if status.Code(err) == codes.AlreadyExists && time.Since(start) < nameReleaseTimeout { // The name may still be held by this agent's previous process.
			if wait.Sleep(ctx, nameReleaseTimeout/10) {
				continue
			}
		}
		if err == nil && len(response.GetCoordinators()) == 0 {
			return nil, errors.New("the coordinators returned no addresses")
		}
		return response, err
	}
}

// rejectionError converts the error of the Enter RPC to a user-facing one.
func rejectionError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the cluster rejected this machine: %s", status.Convert(err).Message())
}

// CoordinatorConfig describes a machine that joins as a coordinator.
type CoordinatorConfig struct {
	Invitation Invitation
	// Host is the address to advertise. Default: the local address of the route to the cluster.
	Host string
	// Ports are the API port, for users and agents, and the Raft port.
	Ports [2]int
	// Format is the log format that this binary supports.
	Format uint32
}

// Coordinator enrolls this machine as a coordinator. The response holds its name, the cluster secret, the blob store
// URL, the addresses of the other coordinators and its advertised address.
func Coordinator(ctx context.Context, cfg CoordinatorConfig) (*weirv1.EnterResponse, error) {
	keys := pki.KeyringOf(cfg.Invitation.Token.String())
	if err := checkReachable(ctx, cfg.Invitation.Addresses, keys); err != nil {
		return nil, err
	}
	key, err := pki.NewKey() // identifies this machine if the request is retried
	if err != nil {
		return nil, err
	}
	publicKey, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return nil, err
	}
	request := &weirv1.EnterRequest{
		Role: string(pki.Coordinator), PublicKey: publicKey, Ports: fmt.Sprintf("%d and %d", cfg.Ports[0], cfg.Ports[1]), Format: cfg.Format,
	}
	if cfg.Host != "" {
		request.Hosts = []string{cfg.Host}
	} else if hosts, err := CandidateHosts(cfg.Invitation.Addresses); err != nil {
		return nil, fmt.Errorf("%w (set it with --host)", err)
	} else {
		request.Hosts = hosts
	}
	var listeners []net.Listener
	for _, port := range cfg.Ports {
		listener, err := net.Listen("tcp", net.JoinHostPort(cfg.Host, fmt.Sprint(port)))
		if err != nil {
			for _, listener := range listeners {
				_ = listener.Close()
			}
			return nil, ExplainListen(err, cfg.Host)
		}
		listeners = append(listeners, listener)
	}
	server := StartProbeServer(listeners...)
	defer server.Close()
	request.Doors, request.Number = server.Ports(), server.Nonce
	response, err := requestAdmission(ctx, admissionTimeout,
		control.Config{Addresses: cfg.Invitation.Addresses, Token: cfg.Invitation.Token.String(), Keys: keys}, request)
	if err != nil {
		return nil, rejectionError(err)
	}
	if response.GetSecret() == "" || response.GetName() == "" {
		return nil, errors.New("the cluster admitted this machine, but not as a coordinator")
	}
	return response, nil
}

// ExplainListen adds advice to a listen error if host is not an address of this machine.
func ExplainListen(err error, host string) error {
	if host == "" || !isNonlocalAddress(err) {
		return err
	}
	addresses, _ := net.InterfaceAddrs()
	var localAddresses []string
	for _, address := range addresses {
		if network, ok := address.(*net.IPNet); ok && network.IP.IsGlobalUnicast() {
			localAddresses = append(localAddresses, network.IP.String())
		}
	}
	return fmt.Errorf("--host %s is not an address of this machine, which has %s; use the address that the other machines of the cluster can reach (%w)",
		host, strings.Join(localAddresses, ", "), err)
}

// isRetryable reports whether err means that no coordinator could respond yet.
func isRetryable(err error) bool {
	return slices.Contains([]codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted}, status.Code(err))
}
