package coordinator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/vault"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
)

// A cluster changes its secret in steps, see weirv1.SecretRotation: nobody shows what follows from the new one before all know it, and nobody
// refuses what follows from the old one before all show the new one. So a coordinator that is a step behind or ahead is always understood.

// ring has the secrets of the cluster.
type ring struct {
	path string // of the file that remembers a change; empty for none

	mu      sync.RWMutex // guards the fields below
	kept    kept
	changed chan struct{} // closed when kept has changed
}

// kept is the last change of the secret. Coordinators may be started with the old one for ever: the new one lies beside their log.
type kept struct {
	// Earlier are the authorities of all secrets before New.
	Earlier []pki.Digest `json:"earlier"`
	Old     string       `json:"old"`
	New     string       `json:"new"`
	Step    uint32       `json:"step"`
	// LastRun is the number of the last run whose gang has a key that follows from Old.
	LastRun uint64 `json:"last_run"`
}

// newRing returns those of a cluster that has never changed its secret.
func newRing(secret string) *ring {
	return &ring{changed: make(chan struct{}), kept: kept{New: secret, Step: state.ForgetSecret}}
}

// openRing returns the secrets of a coordinator that was started with one of them.
func openRing(directory, secret string) (*ring, error) {
	r := newRing(secret)
	if directory == "" {
		return r, nil
	}
	r.path = filepath.Join(directory, "secrets.json")
	content, err := os.ReadFile(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	} else if err != nil {
		return nil, fmt.Errorf("coordinator: %w", err)
	}
	var last kept
	if err := json.Unmarshal(content, &last); err != nil {
		return nil, fmt.Errorf("coordinator: %s: %w", r.path, err)
	}
	authority, err := pki.NewAuthority(secret)
	if err != nil {
		return nil, err
	}
	if secret == last.New || slices.Contains(last.Earlier, authority.Digest()) {
		r.kept = last
	}
	return r, nil
}

// counting returns the secrets that count, first the one from which all new keys follow.
func (r *ring) counting() []string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	switch r.kept.Step {
	case state.LearnSecret:
		return []string{r.kept.Old, r.kept.New}
	case state.ShowSecret:
		return []string{r.kept.New, r.kept.Old}
	}
	return []string{r.kept.New}
}

func (r *ring) current() string { return r.counting()[0] }

// known returns all secrets that this coordinator has, first the current one. What follows from others than those of counting opens nothing,
// but shows people with an old token that they have found the right cluster.
func (r *ring) known() []string {
	secrets := r.counting()
	r.mu.RLock()
	defer r.mu.RUnlock()
	if len(secrets) == 1 && r.kept.Old != "" {
		secrets = append(secrets, r.kept.Old)
	}
	return secrets
}

// isAt reports whether the ring has followed a change as far as the state says.
func (r *ring) isAt(now *weirv1.SecretRotation) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	newest, err := pki.NewAuthority(r.kept.New)
	return now == nil || err == nil && string(newest.Digest()) == now.To && r.kept.Step >= now.Step
}

// changing reports whether nodes have to get new certificates.
func (r *ring) changing() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.kept.Step == state.ShowSecret
}

// ofRun returns the secret from which the keys of a run's gangs follow: they never change.
func (r *ring) ofRun(number uint64) string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.kept.Old != "" && (r.kept.Step == state.LearnSecret || number <= r.kept.LastRun) {
		return r.kept.Old
	}
	return r.kept.New
}

// watch returns a channel that is closed at the next change.
func (r *ring) watch() <-chan struct{} {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.changed
}

// follow does what the state says of a change, and reports whether that was anything new. One goroutine calls it.
func (r *ring) follow(now *weirv1.SecretRotation) (news bool, err error) {
	r.mu.RLock()
	last := r.kept
	r.mu.RUnlock()
	next := last
	newest, err := pki.NewAuthority(last.New)
	if err != nil || now == nil {
		return false, err
	}
	switch {
	case slices.Contains(last.Earlier, pki.Digest(now.To)):
		return false, nil // The log is read again, and has come to a change before the last.
	case string(newest.Digest()) == now.To:
		if now.Step <= last.Step {
			return false, nil
		}
	case string(newest.Digest()) == now.From && len(now.Sealed) > 0:
		secret, err := vault.New(newest).Open("", now.To, now.Sealed)
		if err != nil {
			return false, fmt.Errorf("coordinator: new cluster secret: %w", err)
		}
		next.Earlier = append(slices.Clone(next.Earlier), newest.Digest())
		next.Old, next.New = last.New, string(secret)
	default:
		return false, errors.New("coordinator: the cluster secret has been rotated; start this coordinator with the new secret, or re-add it to the cluster")
	}
	next.Step, next.LastRun = now.Step, now.LastRunNumber
	if err := r.save(next); err != nil { // before anything follows from it
		return false, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.kept = next
	close(r.changed)
	r.changed = make(chan struct{})
	return true, nil
}

func (r *ring) save(next kept) error {
	if r.path == "" {
		return nil
	}
	content, err := json.Marshal(next)
	if err != nil {
		return err
	}
	if err := atomicfile.Replace(r.path, content); err != nil {
		return fmt.Errorf("coordinator: %w", err)
	}
	return nil
}

// followSecrets keeps the ring of this coordinator up to date until ctx ends, and lets the leader ask how far it is.
func (c *Coordinator) followSecrets(ctx context.Context) error {
	for ctx.Err() == nil {
		var now *weirv1.SecretRotation
		changed := c.store.watch(aboutAccess, func(m *state.Machine) { now = m.Rotation() })
		news, err := c.ring.follow(now)
		if err != nil {
			return err
		}
		if news {
			c.papers.forget()
			if err := c.papers.renewNow(); err != nil {
				return err
			}
			c.logger.Info("rotating the cluster secret", "step", now.Step, "authority", now.To)
		}
		if now != nil {
			for step := range now.Step {
				c.health.SetServingStatus(control.SecretService(now.To, step+1), healthv1.HealthCheckResponse_SERVING)
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil
}
