// Package secrets manages encrypted values on the leader: it decrypts the secrets of a task for its agent, redacts them
// from what the task reports, and provides the keys of batch jobs. No API response contains a secret's value.
//
// Rotator advances a rotation of the cluster secret, and re-encrypts the stored secrets afterwards.
package secrets

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/liveness"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/security/redact"
	"github.com/weir-ml/weir/internal/security/vault"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Change commits a change of stored secrets.
func Change(ctx context.Context, t *leader.Term, requestID string, change *weirv1.SecretsChange) error {
	err := t.Commit(ctx, &weirv1.Entry{RequestId: requestID, Command: &weirv1.Entry_ChangeSecrets{ChangeSecrets: change}})
	return leader.UserError(err)
}

// CheckUsable returns an error if the named secret does not exist or was lost.
func CheckUsable(team, name string, found *weirv1.Secret) error {
	switch {
	case found == nil:
		return fmt.Errorf("team %s has no secret %s; create it with 'weir secret set %s'", team, name, name)
	case found.Lost:
		return fmt.Errorf("secret %s was lost when the cluster was restored without its cluster secret; set it again with 'weir secret set %s'", name, name)
	}
	return nil
}

// Open decrypts the secrets of a task into environment variables. A secret that cannot be decrypted has Problem set,
// and the agent then does not start the task.
func Open(t *leader.Term, task stateview.Task) (decrypted []*weirv1.TaskSecret) {
	sealed := make([]*weirv1.Secret, len(task.Secrets))
	t.View(func(m *state.Machine) {
		for i, use := range task.Secrets {
			sealed[i] = m.Directory().Secret(task.Team, use.Name)
		}
	})
	v, vaultErr := t.Keyring().Vault()
	for i, use := range task.Secrets {
		secret := &weirv1.TaskSecret{Variable: use.Variable}
		err := errors.Join(vaultErr, CheckUsable(task.Team, use.Name, sealed[i]))
		if err == nil {
			secret.Value, err = v.Open(task.Team, use.Name, sealed[i].Sealed)
		}
		if err != nil {
			secret.Problem = err.Error()
		}
		decrypted = append(decrypted, secret)
	}
	return decrypted
}

// Redact removes a task's secrets from its outputs and failure message before they enter the state. Agents do the same
// for commands.
func Redact(t *leader.Term, delivery *weirv1.TaskDelivery) {
	if delivery.GetFailure() == nil && delivery.GetOutputs() == nil {
		return
	}
	var task stateview.Task
	t.View(func(m *state.Machine) { task, _ = stateview.TaskOf(m, delivery.TaskId) }) // The delivery of an unknown task is rejected later.
	if len(task.Secrets) == 0 {
		return
	}
	var values [][]byte
	for _, secret := range Open(t, task) {
		values = append(values, secret.Value)
	}
	redactor := redact.New(values...)
	if failure := delivery.GetFailure(); failure != nil {
		failure.Message = redactor.Text(failure.Message)
	}
	redactor.Outputs(delivery.GetOutputs().GetOutputs())
}

// EnsureJobsKey is keyring.Ring.JobsKey, but creates the key on first use.
func EnsureJobsKey(ctx context.Context, t *leader.Term) (string, error) {
	if key, err := t.Keyring().JobsKey(t.ViewAll); !errors.Is(err, keyring.ErrNoJobsKey) {
		return key, err
	}
	unlock, err := t.LockRuns(ctx)
	if err != nil {
		return "", err
	}
	defer unlock()
	if key, err := t.Keyring().JobsKey(t.ViewAll); !errors.Is(err, keyring.ErrNoJobsKey) {
		return key, err
	}
	v, err := t.Keyring().Vault()
	if err != nil {
		return "", err
	}
	secret := &weirv1.Secret{Team: rbac.Cluster, Name: access.JobsKey, Sealed: v.Seal(rbac.Cluster, access.JobsKey, []byte(rand.Text()+rand.Text()))}
	// Use the term's context. If a canceled caller released the lock early, its entry could overwrite the next caller's
	// key.
	if err := Change(t.Context(), t.Unscoped(), "", &weirv1.SecretsChange{Set: []*weirv1.Secret{secret}}); err != nil {
		return "", err
	}
	return t.Keyring().JobsKey(t.ViewAll)
}

// AddJobKeys adds a batch job's keys and token to the task spec for its agent.
func AddJobKeys(t *leader.Term, taskID string, spec *weirv1.JobPlace) {
	key, err := EnsureJobsKey(t.Context(), t)
	if err != nil {
		spec.Problem = err.Error()
		return
	}
	spec.Key, spec.EnvironmentKey = keyring.StepKey(key, taskID), keyring.EnvironmentKey(key, spec.Spec.EnvironmentSalt)
	t.View(func(m *state.Machine) {
		if _, _, ok := stateview.JobCaller(m, taskID); ok {
			spec.Token = keyring.JobToken(key, taskID)
		}
	})
}

// Rotator advances a rotation of the cluster secret once all coordinators and nodes have completed the current step.
type Rotator struct {
	term     *leader.Term
	store    *fsm.Store
	certs    *keyring.Certificates
	liveness *liveness.Monitor
}

// NewRotator returns the rotator for a term.
func NewRotator(t *leader.Term, store *fsm.Store, certs *keyring.Certificates, monitor *liveness.Monitor) *Rotator {
	return &Rotator{term: t, store: store, certs: certs, liveness: monitor}
}

// Run advances rotations and re-encrypts stored secrets until ctx is canceled.
func (r *Rotator) Run(ctx context.Context) {
	wait.All(ctx, r.rotate, r.resealLoop)
}

// CurrentRotation returns the last rotation of the cluster secret, or nil.
func CurrentRotation(t *leader.Term) (rotation *weirv1.SecretRotation) {
	t.ViewAll(func(m *state.Machine) { rotation = m.Directory().Rotation() })
	return rotation
}

// NextSecret generates a cluster secret and returns the first phase of its rotation. The new secret is encrypted with
// the current one, so only coordinators can read it.
func NextSecret(t *leader.Term, last *weirv1.SecretRotation) (*weirv1.SecretRotation, error) {
	if old := oldRuns(t, last); len(old) > 0 {
		return nil, status.Errorf(codes.FailedPrecondition, "%s is still running with keys from the previous cluster secret; wait until it finishes", old[0])
	}
	var adminHasToken bool
	t.View(func(m *state.Machine) { adminHasToken = m.Directory().AdminCanEnter(time.Now()) })
	if !adminHasToken {
		return nil, status.Error(codes.FailedPrecondition, "no admin has a token, so retiring the old secret would "+
			"lock everyone out; create one with 'weir token create --user NAME --team everywhere --role admin' and log in with it")
	}
	oldAuthority, err := pki.NewAuthority(t.Keyring().Current())
	if err != nil {
		return nil, err
	}
	secret := rand.Text() + rand.Text()
	newAuthority, err := pki.NewAuthority(secret)
	if err != nil {
		return nil, err
	}
	to := string(newAuthority.Digest())
	return &weirv1.SecretRotation{
		From: string(oldAuthority.Digest()), To: to, Step: access.LearnSecret, Sealed: vault.New(oldAuthority).Seal("", to, []byte(secret)),
	}, nil
}

// oldRuns lists the unfinished runs that started before the last rotation.
func oldRuns(t *leader.Term, last *weirv1.SecretRotation) (names []string) {
	if last == nil {
		return nil
	}
	t.View(func(m *state.Machine) {
		for _, run := range stateview.Runs(m, -1) {
			if run.Number <= last.LastRunNumber && run.EndedAt == nil {
				names = append(names, fmt.Sprintf("run %d", run.Number))
			}
		}
	})
	return names
}

// CommitRotation commits the next step of a rotation.
func CommitRotation(ctx context.Context, t *leader.Term, requestID string, next *weirv1.SecretRotation) error {
	return t.Commit(ctx, &weirv1.Entry{RequestId: requestID, Command: &weirv1.Entry_Trust{Trust: &weirv1.TrustChange{Rotation: next}}})
}

// rotate advances rotations phase by phase until ctx is canceled.
func (r *Rotator) rotate(ctx context.Context) {
	for ctx.Err() == nil {
		var rotation *weirv1.SecretRotation
		changed := r.term.Watch(fsm.TopicAccess, func(m *state.Machine) { rotation = m.Directory().Rotation() })
		if rotation == nil || rotation.Step == access.ForgetSecret {
			wait.Until(ctx, changed, time.Time{})
			continue
		}
		if len(r.Blockers(ctx, rotation)) > 0 {
			wait.Until(ctx, changed, time.Now().Add(consensus.FormatInterval))
			continue
		}
		next := &weirv1.SecretRotation{From: rotation.From, To: rotation.To, Step: rotation.Step + 1}
		if err := CommitRotation(ctx, r.term, "", next); err != nil {
			wait.Until(ctx, nil, time.Now().Add(consensus.RetryInterval))
			continue
		}
		r.term.ReconnectStreams() // Nodes get new certificates, and tasks new tokens.
	}
}

// Blockers describes, for users, what must happen before the next phase of a rotation.
func (r *Rotator) Blockers(ctx context.Context, rotation *weirv1.SecretRotation) []string {
	if rotation == nil || rotation.Step == access.ForgetSecret {
		return nil
	}
	blockers := r.LaggingCoordinators(ctx, rotation)
	if rotation.Step == access.ShowSecret {
		blockers = append(blockers, r.ResealBlockers()...)
		var nodes []string
		members := make(map[string]bool)
		r.term.View(func(m *state.Machine) {
			for _, node := range m.Nodes() {
				nodes = append(nodes, node.Name)
				members[node.Name] = m.Directory().Member(access.RoleNode, node.Name) != nil
			}
		})
		for _, node := range nodes {
			switch authority, connected := r.liveness.Heartbeats().Authority(node); {
			case connected && authority == "":
				blockers = append(blockers, fmt.Sprintf(
					"the agent on %s uses the old secret directly; restart it with the command that 'weir node token' prints", node))
			case connected && string(authority) != rotation.To:
				blockers = append(blockers, fmt.Sprintf("%s is getting its new certificate", node))
			case !connected && members[node]:
				blockers = append(blockers, fmt.Sprintf("%s is disconnected; reconnect it, or run 'weir node rm %s'", node, node))
			}
		}
	}
	return blockers
}

// ResealBlockers returns a message if a stored secret is still encrypted with the old cluster secret. It applies in the
// phase in which all coordinators encrypt with the new one.
func (r *Rotator) ResealBlockers() []string {
	v, err := r.term.Keyring().Vault()
	if err != nil {
		return []string{err.Error()}
	}
	var secrets []*weirv1.Secret
	r.term.View(func(m *state.Machine) { secrets = m.Directory().Secrets("") })
	for _, s := range secrets {
		if _, err := v.Open(s.Team, s.Name, s.Sealed); err == nil && !v.UsesNewestKey(s.Sealed) {
			return []string{"stored secrets are being re-encrypted with the new key"}
		}
	}
	return nil
}

// LaggingCoordinators returns a message for each coordinator that has not applied the current phase.
func (r *Rotator) LaggingCoordinators(ctx context.Context, rotation *weirv1.SecretRotation) (lagging []string) {
	ctx, cancel := context.WithTimeout(ctx, consensus.RPCTimeout)
	defer cancel()
	client, err := control.New(control.Config{Addresses: []string{r.term.Config().Address}, Keys: r.certs.Keys, Dial: r.term.Config().Dial})
	if err != nil {
		return []string{err.Error()}
	}
	defer client.Close()
	for _, member := range r.store.Coordinators() {
		if member.Id == r.term.Config().ID {
			if !r.term.Keyring().HasApplied(rotation) {
				lagging = append(lagging, "the leader has not applied the rotation yet")
			}
			continue
		}
		if done, err := client.Serves(ctx, member.Address, control.SecretService(rotation.To, rotation.Step)); err != nil || !done {
			lagging = append(lagging, fmt.Sprintf("coordinator %s has not applied the rotation yet", member.Id))
		}
	}
	return lagging
}

// resealLoop updates the stored secrets periodically and after each change of the keyring, until ctx is canceled.
func (r *Rotator) resealLoop(ctx context.Context) {
	for ctx.Err() == nil {
		changed := r.term.Keyring().Changed()
		if err := errors.Join(r.storeEarlier(ctx), r.reseal(ctx)); err != nil && ctx.Err() == nil {
			r.term.Logger().Info("cannot re-encrypt secrets with the newest key yet", "error", err)
		}
		wait.Until(ctx, changed, time.Now().Add(resealInterval))
	}
}

// storeEarlier brings the secret access.EarlierSecrets up to date.
func (r *Rotator) storeEarlier(ctx context.Context) error {
	var stored *weirv1.Secret
	r.term.View(func(m *state.Machine) { stored = m.Directory().Secret(rbac.Cluster, access.EarlierSecrets) })
	if !r.term.Keyring().HasApplied(CurrentRotation(r.term)) {
		return nil
	}
	next, err := r.term.Keyring().SealEarlier(stored)
	if next == nil {
		return err
	}
	return Change(ctx, r.term, "", &weirv1.SecretsChange{Set: []*weirv1.Secret{next}})
}

// reseal re-encrypts stored secrets with the newest cluster secret, and marks those that cannot be decrypted as lost.
func (r *Rotator) reseal(ctx context.Context) error {
	var secrets []*weirv1.Secret
	var rotation *weirv1.SecretRotation
	r.term.View(func(m *state.Machine) { secrets, rotation = m.Directory().Secrets(""), m.Directory().Rotation() })
	if len(secrets) == 0 || !r.term.Keyring().HasApplied(rotation) { // A key that this coordinator has not applied yet is not lost.
		return nil
	}
	v, err := r.term.Keyring().Vault()
	if err != nil {
		return err
	}
	change := new(weirv1.SecretsChange)
	for _, secret := range secrets {
		if secret.Lost || v.UsesNewestKey(secret.Sealed) {
			continue
		}
		oldSealed := secret.Sealed
		value, err := v.Open(secret.Team, secret.Name, oldSealed)
		switch {
		case errors.Is(err, vault.ErrLost):
			secret.Lost = true
			r.term.Logger().Warn("a secret was lost and must be set again", "team", secret.Team, "name", secret.Name)
		case err != nil:
			continue // Open reports the error when the secret is used.
		default:
			secret.Sealed = v.Seal(secret.Team, secret.Name, value)
		}
		change.Set = append(change.Set, secret)
		change.Resealed = append(change.Resealed, oldSealed)
	}
	if len(change.Set) == 0 {
		return nil
	}
	return Change(ctx, r.term, "", change)
}

// resealInterval is the time between checks that all secrets are encrypted with the newest key.
const resealInterval = time.Minute
