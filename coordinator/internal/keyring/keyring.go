// Package keyring holds the cluster secret and everything that a coordinator derives from it: its TLS certificates,
// the tokens of nodes, tasks, jobs and browsers, and the keys that encrypt stored secrets.
//
// Ring tracks the secret through a rotation, and Certificates issues this coordinator's certificates from it. Both are
// safe for concurrent use and live as long as the coordinator. Package auth decides what a token permits.
package keyring

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/security/vault"
)

// A cluster changes its secret in steps, see weirv1.SecretRotation: nobody shows what follows from the new one before all know it, and nobody
// refuses what follows from the old one before all show the new one. So a coordinator that is a step behind or ahead is always understood.

// Ring has the secrets of the cluster.
type Ring struct {
	path string // of the file that remembers a change; empty for none

	mu       sync.RWMutex // guards the fields below
	rotation rotationState
	changed  chan struct{} // closed when kept has changed
}

// rotationState is the last change of the secret. Coordinators may be started with the old one for ever: the new one lies beside their log.
type rotationState struct {
	// Earlier are the authorities of all secrets before New.
	Earlier []pki.Digest `json:"earlier"`
	Old     string       `json:"old"`
	New     string       `json:"new"`
	Step    uint32       `json:"step"`
	// LastRun is the number of the last run whose gang has a key that follows from Old.
	LastRun uint64 `json:"last_run"`
}

// New returns those of a cluster that has never changed its secret.
func New(secret string) *Ring {
	return &Ring{changed: make(chan struct{}), rotation: rotationState{New: secret, Step: state.ForgetSecret}}
}

// Open returns the secrets of a coordinator that was started with one of them.
func Open(directory, secret string) (*Ring, error) {
	r := New(secret)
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
	var last rotationState
	if err := json.Unmarshal(content, &last); err != nil {
		return nil, fmt.Errorf("coordinator: %s: %w", r.path, err)
	}
	authority, err := pki.NewAuthority(secret)
	if err != nil {
		return nil, err
	}
	if secret == last.New || slices.Contains(last.Earlier, authority.Digest()) {
		r.rotation = last
	}
	return r, nil
}

// Accepted returns the secrets that count, first the one from which all new keys follow.
func (r *Ring) Accepted() []string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	switch r.rotation.Step {
	case state.LearnSecret:
		return []string{r.rotation.Old, r.rotation.New}
	case state.ShowSecret:
		return []string{r.rotation.New, r.rotation.Old}
	}
	return []string{r.rotation.New}
}

// Current returns the secret from which new keys are derived.
func (r *Ring) Current() string { return r.Accepted()[0] }

// Known returns all secrets that this coordinator has, first the current one. What follows from others than those of counting opens nothing,
// but shows people with an old token that they have found the right cluster.
func (r *Ring) Known() []string {
	secrets := r.Accepted()
	r.mu.RLock()
	defer r.mu.RUnlock()
	if len(secrets) == 1 && r.rotation.Old != "" {
		secrets = append(secrets, r.rotation.Old)
	}
	return secrets
}

// HasApplied reports whether the ring has followed a change as far as the state says.
func (r *Ring) HasApplied(now *weirv1.SecretRotation) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	newest, err := pki.NewAuthority(r.rotation.New)
	return now == nil || err == nil && string(newest.Digest()) == now.To && r.rotation.Step >= now.Step
}

// IsRotating reports whether nodes have to get new certificates.
func (r *Ring) IsRotating() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.rotation.Step == state.ShowSecret
}

// SecretOfRun returns the secret from which the keys of a run's gangs follow: they never change.
func (r *Ring) SecretOfRun(number uint64) string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.rotation.Old != "" && (r.rotation.Step == state.LearnSecret || number <= r.rotation.LastRun) {
		return r.rotation.Old
	}
	return r.rotation.New
}

// Changed returns a channel that is closed at the next change.
func (r *Ring) Changed() <-chan struct{} {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.changed
}

// Apply does what the state says of a change, and reports whether that was anything new. One goroutine calls it.
func (r *Ring) Apply(now *weirv1.SecretRotation) (news bool, err error) {
	r.mu.RLock()
	last := r.rotation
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
	r.rotation = next
	close(r.changed)
	r.changed = make(chan struct{})
	return true, nil
}

func (r *Ring) save(next rotationState) error {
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

// Vault returns what seals the secrets of this cluster, and opens what was sealed before its own was changed.
func (r *Ring) Vault() (*vault.Vault, error) {
	var authorities []*pki.Authority
	for _, secret := range r.Known() {
		a, err := pki.NewAuthority(secret)
		if err != nil {
			return nil, err
		}
		authorities = append(authorities, a)
	}
	return vault.New(authorities...), nil
}

// Gateways and serving processes answer without the coordinators, so they are told beforehand who may ask them: see package door.

// ServingSecrets are those by which gateways, serving processes and coordinators know each other; the first one is in use.
func (r *Ring) ServingSecrets() (secrets []string) {
	for _, secret := range r.Accepted() {
		secrets = append(secrets, Derive(secret, "serving"))
	}
	return secrets
}

// NodeToken returns the token of agents in the cluster with this secret.
func NodeToken(secret string) string { return Derive(secret, "node") }

// TaskToken opens TaskService for one task. It names the task, so that it is of no use to another.
func TaskToken(secret, taskID string) string { return taskID + "." + Derive(secret, "task:"+taskID) }

// GangSecret opens the data plane of a training to its tasks. It is the same after every change of the gang.
func GangSecret(secret, training string) []byte { return MAC(secret, "gang:"+training) }

// Derive is MAC in hexadecimal.
func Derive(secret, purpose string) string { return hex.EncodeToString(MAC(secret, purpose)) }

// MAC derives the key for a purpose from a secret, with HMAC-SHA256.
func MAC(secret, purpose string) []byte {
	h := hmac.New(sha256.New, []byte(secret))
	h.Write([]byte(purpose))
	return h.Sum(nil)
}

// BrowserToken lets a browser call as whoever has the token with this id, until then. Only coordinators can make one, and it is of no use when the
// token has gone. So nobody has to keep a secret in a cookie that opens more than the console.
func BrowserToken(secret, id string, until time.Time) string {
	text := browserPrefix + id + "." + strconv.FormatInt(until.Unix(), 10)
	return text + "." + Derive(secret, text)
}

const browserPrefix = "browser:"

// ParseBrowserToken verifies a BrowserToken, and returns the id of the token that it stands for.
func ParseBrowserToken(secret, text string, now time.Time) (id string, ok bool) {
	id, rest, _ := strings.Cut(strings.TrimPrefix(text, browserPrefix), ".")
	seconds, _, _ := strings.Cut(rest, ".")
	until, err := strconv.ParseInt(seconds, 10, 64)
	return id, err == nil && now.Before(time.Unix(until, 0)) && hmac.Equal([]byte(text), []byte(BrowserToken(secret, id, time.Unix(until, 0))))
}

// JobTokenPrefix begins the token of a job.
const JobTokenPrefix = "job:"

// ErrNoJobsKey means that no job has needed the key yet, or that the key was lost.
var ErrNoJobsKey = errors.New("the cluster has no encryption key for jobs")

// StepKey opens the nodes of a job to srun. All processes of one start share it.
func StepKey(key, taskID string) []byte {
	id, _ := state.ParseTaskID(taskID) // The state has made it.
	return MAC(key, fmt.Sprintf("steps:%s/%s/%d/%d", id.Run, id.Step, id.Attempt, id.Incarnation))
}

// EnvironmentKey returns the key that encrypts the environment of a job.
func EnvironmentKey(key string, salt []byte) []byte { return MAC(key, "environment:"+string(salt)) }

// JobToken returns the token with which a batch job calls the API for its user.
func JobToken(key, taskID string) string {
	return JobTokenPrefix + taskID + "." + Derive(key, JobTokenPrefix+taskID)
}

// JobsKey returns the secret from which the keys of jobs follow.
func (r *Ring) JobsKey(view func(func(*state.Machine))) (string, error) {
	var secret *weirv1.Secret
	view(func(m *state.Machine) { secret = m.Secret(rbac.Cluster, state.JobsKey) })
	if secret == nil || secret.Lost {
		return "", ErrNoJobsKey
	}
	v, err := r.Vault()
	if err != nil {
		return "", err
	}
	key, err := v.Open(secret.Team, secret.Name, secret.Sealed)
	return string(key), err
}
