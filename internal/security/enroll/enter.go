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
)

const (
	// greetTime is how long the coordinators of an invitation may take to show who they are, and enterTime how long one of them may take to
	// lead and to let a machine in.
	greetTime = 5 * time.Second
	enterTime = 20 * time.Second
	// leavingTime is how long the agent that had a name before may take to be gone.
	leavingTime = 5 * time.Second
)

// greet finds out whether some coordinator of the cluster answers, and says in words for people why not.
func greet(ctx context.Context, addresses []string, keys *pki.Keyring) error {
	ctx, cancel := context.WithTimeout(ctx, greetTime)
	defer cancel()
	greeted := make(chan error, len(addresses))
	for _, address := range addresses {
		go func() { // ends with ctx
			conn, err := pki.Dialer{Keys: keys, Everywhere: true}.Connect(ctx, address)
			if err == nil {
				_ = conn.Close() // it has shown who it is
			}
			greeted <- explainGreeting(address, err)
		}()
	}
	var errs []error
	for range addresses {
		err := <-greeted
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func explainGreeting(address string, err error) error {
	var operation *net.OpError
	var name *net.DNSError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, pki.ErrStranger):
		return fmt.Errorf("the server at %s does not belong to the cluster that issued this token; check the address, or get a new join command from 'weir node token' (%w)", address, err)
	case errors.As(err, &name):
		return fmt.Errorf("cannot resolve the host name in %s: %w", address, name)
	case errors.As(err, &operation) && operation.Op == "dial", errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		_, port, _ := net.SplitHostPort(address)
		return fmt.Errorf("cannot reach a coordinator at %s: %w; check that 'weir coordinator' is running there and that port %s is open to this machine", address, reasonOf(err), port)
	}
	return fmt.Errorf("the server at %s is not a coordinator, or runs a release without certificates: %w", address, err)
}

// enter asks the leader to let a machine in, for as long as patience says.
func enter(ctx context.Context, patience time.Duration, cfg control.Config, request *weirv1.EnterRequest) (*weirv1.EnterResponse, error) {
	client, err := control.New(cfg)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	began := time.Now()
	for {
		request.Clock = timestamppb.Now()
		response, err := weirv1.NewMachineServiceClient(client.Conn()).Enter(ctx, request)
		if status.Code(err) == codes.AlreadyExists && time.Since(began) < leavingTime { // it may be this one, that was ended just now
			select {
			case <-time.After(leavingTime / 10):
				continue
			case <-ctx.Done():
			}
		}
		if err == nil && len(response.GetCoordinators()) == 0 {
			return nil, errors.New("the coordinators returned no addresses")
		}
		return response, err
	}
}

// refusal is a refused machine's error, in words for people.
func refusal(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the cluster rejected this machine: %s", status.Convert(err).Message())
}

// isRefusal reports whether no later try could do better.
func isRefusal(err error) bool {
	return slices.Contains([]codes.Code{codes.Unauthenticated, codes.PermissionDenied}, status.Code(err))
}

// CoordinatorConfig says which machine shall be a coordinator.
type CoordinatorConfig struct {
	Invitation Invitation
	// Host is where others reach it. Default: the address from which it reaches the cluster.
	Host string
	// Ports are those for people and agents, and for the log.
	Ports [2]int
	// Format of the log that this program knows.
	Format uint32
}

// Coordinator gets what a machine needs to be a coordinator: a name, the secret, the store, where the others are, and where they reach it.
func Coordinator(ctx context.Context, cfg CoordinatorConfig) (*weirv1.EnterResponse, error) {
	keys := pki.KeyringOf(cfg.Invitation.Token.String())
	if err := greet(ctx, cfg.Invitation.Addresses, keys); err != nil {
		return nil, err
	}
	key, err := pki.NewKey() // by which the cluster knows this machine if it has to ask again
	if err != nil {
		return nil, err
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return nil, err
	}
	request := &weirv1.EnterRequest{Role: string(pki.Coordinator), PublicKey: public, Ports: fmt.Sprintf("%d and %d", cfg.Ports[0], cfg.Ports[1]), Format: cfg.Format}
	if cfg.Host != "" {
		request.Hosts = []string{cfg.Host}
	} else if hosts, err := HostsToward(cfg.Invitation.Addresses); err != nil {
		return nil, fmt.Errorf("%w (set it with --host)", err)
	} else {
		request.Hosts = hosts
	}
	var listeners []net.Listener
	for _, port := range cfg.Ports {
		listener, err := net.Listen("tcp", net.JoinHostPort(cfg.Host, fmt.Sprint(port)))
		if err != nil {
			for _, opened := range listeners {
				_ = opened.Close()
			}
			return nil, ExplainListen(err, cfg.Host)
		}
		listeners = append(listeners, listener)
	}
	door := OpenDoor(listeners...)
	defer door.Close()
	request.Doors, request.Number = door.Ports(), door.Number
	response, err := enter(ctx, enterTime, control.Config{Addresses: cfg.Invitation.Addresses, Token: cfg.Invitation.Token.String(), Keys: keys}, request)
	if err != nil {
		return nil, refusal(err)
	}
	if response.GetSecret() == "" || response.GetName() == "" {
		return nil, errors.New("the cluster admitted this machine, but not as a coordinator")
	}
	return response, nil
}

// ExplainListen says what to do when a machine cannot listen at the address that somebody gave.
func ExplainListen(err error, host string) error {
	if host == "" || !isNoOwnAddress(err) {
		return err
	}
	addresses, _ := net.InterfaceAddrs()
	var own []string
	for _, address := range addresses {
		if network, ok := address.(*net.IPNet); ok && network.IP.IsGlobalUnicast() {
			own = append(own, network.IP.String())
		}
	}
	return fmt.Errorf("--host %s is not an address of this machine, which has %s; use the address that the other machines of the cluster can reach (%w)",
		host, strings.Join(own, ", "), err)
}

// isLater reports whether nobody could answer yet.
func isLater(err error) bool {
	return slices.Contains([]codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted}, status.Code(err))
}
