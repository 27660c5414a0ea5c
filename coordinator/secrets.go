package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/security/redact"
	"github.com/weir-ml/weir/internal/security/vault"
	"github.com/weir-ml/weir/workflow"
)

// Secrets are sealed by the leader before they reach the log, and opened when an agent needs them for a task. No answer has a value.

// maxSecretBytes bounds a value: it becomes a variable of a process.
const maxSecretBytes = 64 << 10

// vault returns what seals the secrets of this cluster, and opens what was sealed before its own was changed.
func (c *Coordinator) vault() (*vault.Vault, error) {
	var authorities []*pki.Authority
	for _, secret := range c.ring.known() {
		a, err := pki.NewAuthority(secret)
		if err != nil {
			return nil, err
		}
		authorities = append(authorities, a)
	}
	return vault.New(authorities...), nil
}

// callerTeam returns the team to which belongs what the caller makes.
func callerTeam(ctx context.Context) string {
	if team, given := ctx.Value(teamKey{}).(string); given {
		return cmp.Or(team, rbac.DefaultTeam)
	}
	return cmp.Or(callOf(ctx).caller.Team, rbac.DefaultTeam)
}

type teamKey struct{}

// forTeam is for what the leader does by itself in the name of a team.
func forTeam(ctx context.Context, team string) context.Context {
	return context.WithValue(ctx, teamKey{}, team)
}

func (s *controlService) SetSecret(ctx context.Context, request *weirv1.SetSecretRequest) (*weirv1.SetSecretResponse, error) {
	t, team := callOf(ctx).term, callerTeam(ctx)
	value := request.GetValue()
	switch {
	case !workflow.IsSecretName(request.GetName()):
		return nil, status.Errorf(codes.InvalidArgument, "invalid secret name %q; use letters, digits and _, such as HF_TOKEN", request.GetName())
	case len(value) < redact.Shortest:
		return nil, status.Errorf(codes.InvalidArgument, "a secret must have at least %d characters, so that it can be redacted from logs", redact.Shortest)
	case len(value) > maxSecretBytes:
		return nil, status.Errorf(codes.InvalidArgument, "a secret must have at most %d bytes, got %d", maxSecretBytes, len(value))
	case strings.ContainsRune(string(value), 0):
		return nil, status.Error(codes.InvalidArgument, "a secret becomes an environment variable and cannot contain a NUL byte; encode it, for example in base64")
	}
	if err := t.knows(ctx, state.RuleSecrets); err != nil {
		return nil, err
	}
	v, err := t.vault()
	if err != nil {
		return nil, err
	}
	response := new(weirv1.SetSecretResponse)
	t.store.view(func(m *state.Machine) { response.Replaced = m.Secret(team, request.Name) != nil })
	change := &weirv1.SecretsChange{Set: []*weirv1.Secret{{
		Team: team, Name: request.Name, Sealed: v.Seal(team, request.Name, value), ChangedBy: callOf(ctx).user,
	}}}
	return response, t.changeSecrets(ctx, request.GetRequestId(), change)
}

func (t *term) changeSecrets(ctx context.Context, requestID string, change *weirv1.SecretsChange) error {
	_, err := t.execute(ctx, &weirv1.Entry{RequestId: requestID, Command: &weirv1.Entry_ChangeSecrets{ChangeSecrets: change}})
	return refusal(err)
}

func (s *controlService) ListSecrets(ctx context.Context, _ *weirv1.ListSecretsRequest) (*weirv1.ListSecretsResponse, error) {
	response := new(weirv1.ListSecretsResponse)
	t := callOf(ctx).term
	err := t.read(ctx, func(m *state.Machine) { response.Secrets = m.Secrets(callerTeam(ctx)) })
	for _, secret := range response.Secrets {
		secret.Sealed = nil
	}
	return response, err
}

func (s *controlService) RemoveSecret(ctx context.Context, request *weirv1.RemoveSecretRequest) (*weirv1.RemoveSecretResponse, error) {
	t := callOf(ctx).term
	if err := t.knows(ctx, state.RuleSecrets); err != nil {
		return nil, err
	}
	return &weirv1.RemoveSecretResponse{}, t.changeSecrets(ctx, request.GetRequestId(), &weirv1.SecretsChange{
		Removed: []*weirv1.Secret{{Team: callerTeam(ctx), Name: request.GetName()}},
	})
}

// hasSecret returns the lookup for workflow.Compile.
func (t *term) hasSecret(ctx context.Context) func(name string) error {
	team := cmp.Or(t.team, callerTeam(ctx))
	return func(name string) error {
		if t.caller != nil {
			if err := t.caller.Lacks(rbac.Viewer, t.team); err != nil {
				return err
			}
		}
		var found *weirv1.Secret
		t.store.view(func(m *state.Machine) { found = m.Secret(team, name) })
		return missingSecret(team, name, found)
	}
}

func missingSecret(team, name string, found *weirv1.Secret) error {
	switch {
	case found == nil:
		return fmt.Errorf("team %s has no secret %s; create it with 'weir secret set %s'", team, name, name)
	case found.Lost:
		return fmt.Errorf("secret %s was lost when the cluster was restored without its cluster secret; set it again with 'weir secret set %s'", name, name)
	}
	return nil
}

// openSecrets returns the variables that the programs of a task get. One without a value says why: then its agent does not begin the task.
func (t *term) openSecrets(task state.Task) (opened []*weirv1.TaskSecret) {
	sealed := make([]*weirv1.Secret, len(task.Secrets))
	t.store.view(func(m *state.Machine) {
		for i, use := range task.Secrets {
			sealed[i] = m.Secret(task.Team, use.Name)
		}
	})
	v, vaultErr := t.vault()
	for i, use := range task.Secrets {
		secret := &weirv1.TaskSecret{Variable: use.Variable}
		err := errors.Join(vaultErr, missingSecret(task.Team, use.Name, sealed[i]))
		if err == nil {
			secret.Value, err = v.Open(task.Team, use.Name, sealed[i].Sealed)
		}
		if err != nil {
			secret.Problem = err.Error()
		}
		opened = append(opened, secret)
	}
	return opened
}

// hideSecrets takes the secrets of a task out of what it says of its work, before that becomes part of the state. Agents do so for commands.
func (t *term) hideSecrets(delivery *weirv1.TaskDelivery) {
	if delivery.GetFailure() == nil && delivery.GetOutputs() == nil {
		return
	}
	var task state.Task
	t.store.view(func(m *state.Machine) { task, _ = m.Task(delivery.TaskId) }) // One that is not wanted any more is refused.
	if len(task.Secrets) == 0 {
		return
	}
	var values [][]byte
	for _, secret := range t.openSecrets(task) {
		values = append(values, secret.Value)
	}
	hidden := redact.New(values...)
	if failure := delivery.GetFailure(); failure != nil {
		failure.Message = hidden.Text(failure.Message)
	}
	hidden.Outputs(delivery.GetOutputs().GetOutputs())
}

// sealPause is the time between two looks whether secrets are sealed with the newest key.
const sealPause = time.Minute

// keepSealed seals secrets anew, until ctx ends, when the cluster has another secret of its own than before.
func (t *term) keepSealed(ctx context.Context) {
	for ctx.Err() == nil {
		changed := t.ring.watch()
		if err := t.sealAnew(ctx); err != nil && ctx.Err() == nil {
			t.logger.Info("cannot re-encrypt secrets with the newest key yet", "error", err)
		}
		wait(ctx, changed, time.Now().Add(sealPause))
	}
}

// sealAnew seals everything with the newest secret of the cluster that an earlier one has sealed, and names what nobody can open.
func (t *term) sealAnew(ctx context.Context) error {
	var secrets []*weirv1.Secret
	var now *weirv1.SecretRotation
	t.store.view(func(m *state.Machine) { secrets, now = m.Secrets(""), m.Rotation() })
	if len(secrets) == 0 || !t.ring.isAt(now) { // A key that this coordinator has yet to learn is not lost.
		return nil
	}
	v, err := t.vault()
	if err != nil {
		return err
	}
	change := new(weirv1.SecretsChange)
	for _, secret := range secrets {
		if secret.Lost || v.Newest(secret.Sealed) {
			continue
		}
		before := secret.Sealed
		value, err := v.Open(secret.Team, secret.Name, before)
		switch {
		case errors.Is(err, vault.ErrLost):
			secret.Lost = true
			t.logger.Warn("a secret was lost and must be set again", "team", secret.Team, "name", secret.Name)
		case err != nil:
			continue // It says so to whoever needs it.
		default:
			secret.Sealed = v.Seal(secret.Team, secret.Name, value)
		}
		change.Set, change.Resealed = append(change.Set, secret), append(change.Resealed, before)
	}
	if len(change.Set) == 0 {
		return nil
	}
	return t.changeSecrets(ctx, "", change)
}
