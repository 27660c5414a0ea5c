package admin

import (
	"context"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/coordinator/internal/secrets"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/security/redact"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// RequireTLS makes the cluster reject plaintext calls from other machines. Agents without TLS are disconnected, but
// keep their tasks.
func (h Handler) RequireTLS(ctx context.Context, request *weirv1.RequireTLSRequest) (*weirv1.RequireTLSResponse, error) {
	c := h.newCall(ctx)
	if c.store.RequiresTLS() {
		return &weirv1.RequireTLSResponse{Unchanged: true}, nil
	}
	if nodes := c.liveness.Heartbeats().PlaintextNodes(); len(nodes) > 0 && !request.GetForce() {
		return nil, status.Errorf(codes.FailedPrecondition,
			"the agents on %s do not use TLS; restart them, or disconnect them with --force", strings.Join(nodes, ", "))
	}
	entry := &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_Trust{Trust: &weirv1.TrustChange{TlsOnly: true}}}
	if err := c.Commit(ctx, entry); err != nil {
		return nil, err
	}
	c.ReconnectStreams() // Agents and tasks reconnect under the new policy, and gateways receive it.
	return &weirv1.RequireTLSResponse{}, nil
}

// RotateSecret starts a rotation of the cluster secret unless one is in progress, and reports what it is waiting for.
// With Finish set, it retires the old secret.
func (h Handler) RotateSecret(ctx context.Context, request *weirv1.RotateSecretRequest) (*weirv1.RotateSecretResponse, error) {
	c := h.newCall(ctx)
	rotation := secrets.CurrentRotation(c.Term)
	finished := rotation != nil && rotation.Step == access.ForgetSecret
	if rotation == nil || (finished && !request.GetFinish() && time.Since(rotation.BeganAt.AsTime()) > minRotationInterval) {
		next, err := secrets.NextSecret(c.Term, rotation)
		if err == nil {
			err = secrets.CommitRotation(ctx, c.Term, request.GetRequestId(), next)
		}
		if err != nil {
			return nil, err
		}
	} else if request.GetFinish() && rotation.Step == access.ShowSecret {
		if blockers := append(c.rotator.LaggingCoordinators(ctx, rotation), c.rotator.ResealBlockers()...); len(blockers) > 0 {
			return nil, status.Error(codes.FailedPrecondition, strings.Join(blockers, "; "))
		}
		next := &weirv1.SecretRotation{From: rotation.From, To: rotation.To, Step: access.ForgetSecret}
		if err := secrets.CommitRotation(ctx, c.Term, request.GetRequestId(), next); err != nil {
			return nil, err
		}
	}
	rotation = secrets.CurrentRotation(c.Term)
	return &weirv1.RotateSecretResponse{Authority: rotation.GetTo(), Step: rotation.GetStep(), Waiting: c.rotator.Blockers(ctx, rotation)}, nil
}

// minRotationInterval is the minimum time between rotations. A request that arrives sooner is treated as a status query
// for the last rotation.
const minRotationInterval = time.Hour

func (h Handler) SetSecret(ctx context.Context, request *weirv1.SetSecretRequest) (*weirv1.SetSecretResponse, error) {
	c, team := h.newCall(ctx), auth.CallerTeam(ctx)
	value := request.GetValue()
	switch {
	case !workflow.IsSecretName(request.GetName()):
		return nil, status.Errorf(codes.InvalidArgument, "invalid secret name %q; use letters, digits and _, such as HF_TOKEN", request.GetName())
	case len(value) < redact.MinLength:
		return nil, status.Errorf(codes.InvalidArgument, "a secret must have at least %d characters, so that it can be redacted from logs", redact.MinLength)
	case len(value) > maxSecretBytes:
		return nil, status.Errorf(codes.InvalidArgument, "a secret must have at most %d bytes, got %d", maxSecretBytes, len(value))
	case strings.ContainsRune(string(value), 0):
		return nil, status.Error(codes.InvalidArgument,
			"a secret becomes an environment variable and cannot contain a NUL byte; encode it, for example in base64")
	}
	v, err := c.Keyring().Vault()
	if err != nil {
		return nil, err
	}
	response := new(weirv1.SetSecretResponse)
	c.View(func(m *state.Machine) { response.Replaced = m.Directory().Secret(team, request.Name) != nil })
	change := &weirv1.SecretsChange{Set: []*weirv1.Secret{{
		Team: team, Name: request.Name, Sealed: v.Seal(team, request.Name, value), ChangedBy: auth.CallOf(ctx).User,
	}}}
	return response, secrets.Change(ctx, c.Term, request.GetRequestId(), change)
}

func (h Handler) ListSecrets(ctx context.Context, _ *weirv1.ListSecretsRequest) (*weirv1.ListSecretsResponse, error) {
	response := new(weirv1.ListSecretsResponse)
	c := h.newCall(ctx)
	err := c.Read(ctx, func(m *state.Machine) { response.Secrets = m.Directory().Secrets(auth.CallerTeam(ctx)) })
	for _, secret := range response.Secrets {
		secret.Sealed = nil
	}
	return response, err
}

func (h Handler) RemoveSecret(ctx context.Context, request *weirv1.RemoveSecretRequest) (*weirv1.RemoveSecretResponse, error) {
	c := h.newCall(ctx)
	return &weirv1.RemoveSecretResponse{}, secrets.Change(ctx, c.Term, request.GetRequestId(), &weirv1.SecretsChange{
		Removed: []*weirv1.Secret{{Team: auth.CallerTeam(ctx), Name: request.GetName()}},
	})
}

// The leader encrypts secrets before they reach the log, and decrypts them only for the agent that runs a task. No API
// response contains a value.

// maxSecretBytes limits the size of a secret, which becomes an environment variable.
const maxSecretBytes = 64 << 10

func (h Handler) GetBucketAccess(ctx context.Context, _ *weirv1.GetBucketAccessRequest) (*weirv1.GetBucketAccessResponse, error) {
	c := h.newCall(ctx)
	response := new(weirv1.GetBucketAccessResponse)
	return response, c.Read(ctx, func(m *state.Machine) { response.Access, response.Inherited = ownership.BucketAccess(c.Term, m) })
}

func (h Handler) ChangeBucketAccess(ctx context.Context, request *weirv1.ChangeBucketAccessRequest) (*weirv1.ChangeBucketAccessResponse, error) {
	c := h.newCall(ctx)
	if mode := request.GetMode(); mode < 0 || mode > weirv1.BucketMode_BUCKET_MODE_OPEN {
		return nil, status.Errorf(codes.InvalidArgument, "invalid mode %v; use 'restricted' or 'open'", mode)
	}
	for _, grant := range slices.Concat(request.GetAdd(), request.GetRemove()) {
		canonical, err := bucket.Grant(grant.GetUrl(), c.Config().Storage)
		if err != nil {
			return nil, status.Error(codes.InvalidArgument, err.Error())
		}
		grant.Url = canonical
	}
	change := &weirv1.AccessChange{Change: &weirv1.AccessChange_Buckets{Buckets: request}}
	err := c.Commit(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_ChangeAccess{ChangeAccess: change}})
	return new(weirv1.ChangeBucketAccessResponse), leader.UserError(err)
}
