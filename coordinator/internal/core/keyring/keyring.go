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
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/host/checksum"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/security/vault"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/taskid"
)

// The cluster secret is rotated in phases (see weirv1.SecretRotation). No process presents credentials derived from the
// new secret until all accept it, and none rejects the old secret until all present the new one. A coordinator that is
// one phase ahead or behind therefore always interoperates.

// Ring holds the current cluster secret and, after a rotation, the previous one.
type Ring struct {
	path string // file that persists rotation; empty for none

	mu       sync.RWMutex // guards the fields below
	rotation rotationState
	changed  chan struct{} // closed when rotation changes
}

// rotationState describes the latest rotation. It is stored beside the Raft log, so a coordinator can still be started
// with an old secret.
type rotationState struct {
	// Earlier are the authorities of all secrets before New.
	Earlier []pki.Digest `json:"earlier"`
	Old     string       `json:"old"`
	New     string       `json:"new"`
	// Retired are the latest secrets before Old, the newest first. Release 1.2.0 does not keep them.
	Retired []string `json:"retired,omitempty"`
	Step    uint32   `json:"step"`
	// LastRun is the number of the last run whose gang keys derive from Old.
	LastRun uint64 `json:"last_run"`
}

// FileName is the file in a coordinator's directory that persists the rotation.
const FileName = "secrets.json"

// maxRetired bounds rotationState.Retired, because each secret adds a certificate to every handshake.
const maxRetired = 4

// New returns the ring of a cluster that has never rotated its secret.
func New(secret string) *Ring {
	return &Ring{changed: make(chan struct{}), rotation: rotationState{New: secret, Step: access.ForgetSecret}}
}

// Open returns the ring of a coordinator that was started with secret. It loads the rotation stored in directory if
// secret is the current or an earlier secret of that rotation.
func Open(directory, secret string) (*Ring, error) {
	r := New(secret)
	if directory == "" {
		return r, nil
	}
	r.path = filepath.Join(directory, FileName)
	if err := checksum.CheckSeal(r.path); err != nil {
		return nil, fmt.Errorf("coordinator: %w; copy the file from another coordinator", err)
	}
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

// Accepted returns the valid secrets. New keys derive from the first.
func (r *Ring) Accepted() []string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	switch r.rotation.Step {
	case access.LearnSecret:
		return []string{r.rotation.Old, r.rotation.New}
	case access.ShowSecret:
		return []string{r.rotation.New, r.rotation.Old}
	}
	return []string{r.rotation.New}
}

// Current returns the secret from which new keys are derived.
func (r *Ring) Current() string { return r.Accepted()[0] }

// Known returns all secrets that this coordinator has, the current one first. A secret that is not in Accepted grants
// no access, but lets a client with an old token verify that it has reached the right cluster.
func (r *Ring) Known() []string {
	secrets := r.Accepted()
	r.mu.RLock()
	defer r.mu.RUnlock()
	if len(secrets) == 1 && r.rotation.Old != "" {
		secrets = append(secrets, r.rotation.Old)
	}
	return append(secrets, r.rotation.Retired...)
}

// Export returns the content of FileName for a coordinator that joins, or nil if the secret was never rotated. Without it, that
// coordinator could not present a certificate that earlier tokens trust.
func (r *Ring) Export() []byte {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.rotation.Old == "" {
		return nil
	}
	content, _ := json.Marshal(r.rotation) // Strings and numbers always encode.
	return content
}

// HasApplied reports whether the ring has reached the given phase of a rotation.
func (r *Ring) HasApplied(rotation *weirv1.SecretRotation) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	newest, err := pki.NewAuthority(r.rotation.New)
	return rotation == nil || (err == nil && string(newest.Digest()) == rotation.To && r.rotation.Step >= rotation.Step)
}

// IsRotating reports whether a rotation is in the phase in which nodes get new certificates.
func (r *Ring) IsRotating() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.rotation.Step == access.ShowSecret
}

// SecretOfRun returns the secret from which a run's gang keys derive. It is fixed for the life of the run.
func (r *Ring) SecretOfRun(number uint64) string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.rotation.Old != "" && (r.rotation.Step == access.LearnSecret || number <= r.rotation.LastRun) {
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

// Apply advances the ring to the rotation in the state, and reports whether it changed. Calls must not be concurrent.
func (r *Ring) Apply(rotation *weirv1.SecretRotation) (changed bool, err error) {
	r.mu.RLock()
	last := r.rotation
	r.mu.RUnlock()
	next := last
	newest, err := pki.NewAuthority(last.New)
	if err != nil || rotation == nil {
		return false, err
	}
	switch {
	case slices.Contains(last.Earlier, pki.Digest(rotation.To)):
		return false, nil // Log replay has reached an earlier rotation.
	case string(newest.Digest()) == rotation.To:
		if rotation.Step <= last.Step {
			return false, nil
		}
	case string(newest.Digest()) == rotation.From && len(rotation.Sealed) > 0:
		secret, err := vault.New(newest).Open("", rotation.To, rotation.Sealed)
		if err != nil {
			return false, fmt.Errorf("coordinator: new cluster secret: %w", err)
		}
		next.Earlier = append(slices.Clone(next.Earlier), newest.Digest())
		if last.Old != "" {
			next.Retired = append([]string{last.Old}, last.Retired[:min(len(last.Retired), maxRetired-1)]...)
		}
		next.Old, next.New = last.New, string(secret)
	default:
		return false, errors.New("coordinator: the cluster secret has been rotated; start this coordinator with the new secret, or re-add it to the cluster")
	}
	next.Step, next.LastRun = rotation.Step, rotation.LastRunNumber
	err = r.replace(next)
	return err == nil, err
}

func (r *Ring) replace(next rotationState) error {
	if err := r.save(next); err != nil { // Persist the secret before anything is derived from it.
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rotation = next
	close(r.changed)
	r.changed = make(chan struct{})
	return nil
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

// Vault returns a vault that encrypts with the current secret and decrypts with any known one.
func (r *Ring) Vault() (*vault.Vault, error) {
	authorities, err := AuthoritiesOf(r.Known())
	if err != nil {
		return nil, err
	}
	return vault.New(authorities...), nil
}

// ServingSecrets returns the secrets with which gateways, serving processes and coordinators authenticate each other,
// the current one first. They are distributed in advance, because serving must work without the coordinators.
func (r *Ring) ServingSecrets() (secrets []string) {
	for _, secret := range r.Accepted() {
		secrets = append(secrets, Derive(secret, "serving"))
	}
	return secrets
}

// NodeToken returns the token of agents in the cluster with this secret.
func NodeToken(secret string) string { return Derive(secret, "node") }

// TaskToken returns the token that authenticates one task to TaskService. It is bound to the task id.
func TaskToken(secret, taskID string) string { return taskID + "." + Derive(secret, "task:"+taskID) }

// GangSecret returns the key for the data plane of a training job. It stays the same when the gang's members change.
func GangSecret(secret, trainingID string) []byte { return MAC(secret, "gang:"+trainingID) }

// Derive is MAC in hexadecimal.
func Derive(secret, purpose string) string { return hex.EncodeToString(MAC(secret, purpose)) }

// MAC derives the key for a purpose from a secret, with HMAC-SHA256.
func MAC(secret, purpose string) []byte {
	h := hmac.New(sha256.New, []byte(secret))
	h.Write([]byte(purpose))
	return h.Sum(nil)
}

// BrowserToken returns a session token that acts as the user token with this id until the given time. Only coordinators
// can sign one, and revoking the user token invalidates it. The cookie thus never holds the user token itself.
func BrowserToken(secret, id string, expiry time.Time) string {
	text := browserPrefix + id + "." + strconv.FormatInt(expiry.Unix(), 10)
	return text + "." + Derive(secret, text)
}

const browserPrefix = "browser:"

// ParseBrowserToken verifies a BrowserToken, and returns the id of the token that it stands for.
func ParseBrowserToken(secret, text string, now time.Time) (id string, ok bool) {
	id, rest, _ := strings.Cut(strings.TrimPrefix(text, browserPrefix), ".")
	seconds, _, _ := strings.Cut(rest, ".")
	expiry, err := strconv.ParseInt(seconds, 10, 64)
	return id, err == nil && now.Before(time.Unix(expiry, 0)) && hmac.Equal([]byte(text), []byte(BrowserToken(secret, id, time.Unix(expiry, 0))))
}

// JobTokenPrefix is the prefix of every JobToken.
const JobTokenPrefix = "job:"

// ErrNoJobsKey means that no job has needed the key yet, or that the key was lost.
var ErrNoJobsKey = errors.New("the cluster has no encryption key for jobs")

// StepKey returns the key with which srun authenticates to the nodes of a job. All tasks of one launch share it.
func StepKey(key, taskID string) []byte {
	id, _ := taskid.Parse(taskID) // The id comes from the state, so it is valid.
	return MAC(key, fmt.Sprintf("steps:%s/%s/%d/%d", id.Run, id.Step, id.Attempt, id.Incarnation))
}

// EnvironmentKey returns the key that encrypts the environment of a job.
func EnvironmentKey(key string, salt []byte) []byte { return MAC(key, "environment:"+string(salt)) }

// JobToken returns the token with which a batch job calls the API for its user.
func JobToken(key, taskID string) string {
	return JobTokenPrefix + taskID + "." + Derive(key, JobTokenPrefix+taskID)
}

// LoggingTokenPrefix is the prefix of every LoggingToken.
const LoggingTokenPrefix = "mlflow:"

// LoggingToken returns the token with which a command logs to its run through the MLflow API.
func LoggingToken(key, taskID string) string {
	return LoggingTokenPrefix + taskID + "." + Derive(key, LoggingTokenPrefix+taskID)
}

// JobsKey returns the secret from which the keys of batch jobs derive.
func (r *Ring) JobsKey(view func(func(*state.Machine))) (string, error) {
	var secret *weirv1.Secret
	view(func(m *state.Machine) { secret = m.Directory().Secret(rbac.Cluster, access.JobsKey) })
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
