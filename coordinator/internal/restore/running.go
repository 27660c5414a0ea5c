package restore

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/adoption"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/logarchive"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/state"
)

// watchTime is how long a restore looks for signs of a running cluster. A busy leader archives a segment every second.
const watchTime = 3 * time.Second

// Dialer opens connections. It is an interface so that Options stays comparable.
type Dialer interface {
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// dialFunc adapts a function to Dialer.
type dialFunc func(ctx context.Context, address string) (net.Conn, error)

func (f dialFunc) Dial(ctx context.Context, address string) (net.Conn, error) { return f(ctx, address) }

// checkStopped returns an error if there is evidence that the cluster with the state m is running (LA8): one of its
// coordinators responds, or its archive has grown since listing. Silence proves nothing, so it permits the restore.
func (r *Options) checkStopped(ctx context.Context, m *state.Machine, listing *logarchive.Listing) error {
	secrets, err := r.knownSecrets()
	if err != nil {
		return err
	}
	keys, err := r.trustedKeys(secrets)
	if err != nil {
		return err
	}
	members := slices.Concat(m.Coordinators(), r.laterMembers(ctx, m, listing, secrets))
	watchCtx, cancel := context.WithTimeout(ctx, watchTime)
	defer cancel()
	if running := r.runningMembers(watchCtx, members, keys); len(running) > 0 {
		return errRunning("these coordinators respond: " + strings.Join(running, ", "))
	}
	cluster := adoption.ClusterID(m)
	if !listing.HasCluster(cluster) {
		return ctx.Err()
	}
	<-watchCtx.Done()
	later, err := logarchive.List(ctx, r.Blobs)
	if err != nil {
		return err
	}
	if timeline := later.GrownSince(listing, cluster); timeline != "" {
		return errRunning(fmt.Sprintf("timeline %s is being written to the blob store", timeline))
	}
	return nil
}

func errRunning(evidence string) error {
	return fmt.Errorf("restore: the cluster is still running (%s); stop all its coordinators first, "+
		"or test the restore beside it with 'weir admin restore --rehearse-in URL'", evidence)
}

// knownSecrets returns the cluster secrets that the restore has, if any.
func (r *Options) knownSecrets() ([]string, error) {
	secret := r.Secret
	if r.Backup != nil {
		secret = r.Backup.Secret
	}
	if secret == "" {
		return nil, nil
	}
	ring, err := keyring.Open(r.Directory, secret) // A data directory that lost only its log may hold newer secrets.
	if err != nil {
		return nil, err
	}
	return ring.Known(), nil
}

// trustedKeys returns a keyring that recognizes the cluster's coordinators. A backup names their CA even without the secret.
func (r *Options) trustedKeys(secrets []string) (*pki.Keyring, error) {
	authorities, err := keyring.AuthoritiesOf(secrets)
	if err != nil {
		return nil, err
	}
	var pins pki.Pins
	for _, authority := range authorities {
		pins = append(pins, authority.Digest())
	}
	if r.Backup != nil {
		pins = append(pins, pki.Digest(r.Backup.About.Cluster))
	}
	return pki.NewKeyring(pins, nil), nil
}

// laterMembers returns the coordinators of the open timelines that m does not cover, because the cluster may have moved.
func (r *Options) laterMembers(ctx context.Context, m *state.Machine, listing *logarchive.Listing, secrets []string) (members []*weirv1.Coordinator) {
	for _, timeline := range listing.OpenTimelines(adoption.ClusterID(m)) {
		if r.FromStore && string(timeline) == m.LogArchive().GetTimeline() {
			continue
		}
		archived := state.New()
		if _, err := r.replayArchive(ctx, listing, timeline, secrets, archived); err != nil {
			// An unreadable archive may be the reason for a restore from another source.
			r.Logger.Debug("cannot read the coordinators of a timeline", "timeline", timeline, "error", err)
			continue
		}
		members = append(members, archived.Coordinators()...)
	}
	return members
}

// runningMembers describes the members that run with a Raft log.
func (r *Options) runningMembers(ctx context.Context, members []*weirv1.Coordinator, keys *pki.Keyring) []string {
	running := make([]string, len(members))
	var probes sync.WaitGroup
	for i, member := range members {
		probes.Go(func() {
			if r.isRunning(ctx, member.Address, keys) {
				running[i] = member.Id + " at " + member.Address
			}
		})
	}
	probes.Wait()
	running = slices.DeleteFunc(running, func(description string) bool { return description == "" })
	slices.Sort(running)
	return slices.Compact(running)
}

// isRunning reports whether a coordinator of the cluster runs at address with a Raft log. It sends no credentials, because
// a restore may have none, and the address may have a new owner.
func (r *Options) isRunning(ctx context.Context, address string, keys *pki.Keyring) bool {
	var dial dialFunc
	if r.Dialer != nil {
		dial = r.Dialer.Dial
	}
	// A control.Client may skip TLS on the local machine, so the certificate is verified separately.
	conn, err := pki.Dialer{Keys: keys, Protocols: []string{"h2"}, AlwaysTLS: true, Dial: dial}.Connect(ctx, address)
	if err != nil {
		return false
	}
	_ = conn.Close() // Only the handshake was needed.
	client, err := control.New(control.Config{Addresses: []string{address}, Keys: keys, Dial: dial})
	if err != nil {
		return false
	}
	defer client.Close()
	// A coordinator without a log, which may be waiting for this restore, returns Unavailable instead.
	_, err = client.Serves(ctx, address, control.LeaderService)
	return status.Code(err) == codes.Unauthenticated
}
