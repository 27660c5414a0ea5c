package coordinator

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/taskscope"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/checkpoint/reader"
	"github.com/weir-ml/weir/internal/security/rbac"
	teamscope "github.com/weir-ml/weir/internal/security/scope"
)

// This file connects the leader to package scope, which limits work that is done for a team to the data of that team.

// scopeOfTask returns what a worker or parameter server may reach; nil for a serving process.
func (t *term) scopeOfTask(ctx context.Context, task state.Task) (*weirv1.TaskScope, error) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	limits, err := taskscope.Resolver{View: t.store.store.view, Blobs: t.blobs, TeamOfRun: t.teamOfRun}.Resolve(ctx, task)
	if err != nil {
		return nil, status.Errorf(codes.Unavailable, "look up the inputs of task %s: %v", task.Spec.GetTaskId(), err)
	}
	if limits != nil && task.Spec.GetRole() == weirv1.Role_ROLE_WORKER {
		t.addBuckets(limits)
	}
	return limits, nil
}

// teamOfRun returns the team of a run by its ID or number, or "" if there is no such run.
func (t *term) teamOfRun(ctx context.Context, name string) (string, error) {
	all := whole(t.reign)
	id, err := all.locate(ctx, name, "")
	var run *weirv1.Run
	if err == nil {
		run, err = all.loadRun(ctx, id)
	}
	if errors.Is(err, state.ErrNotFound) {
		return "", nil
	}
	if err != nil || run.Team != "" {
		return run.GetTeam(), err
	}
	return rbac.DefaultTeam, nil
}

// storeOfRun returns the blob store for following the references in a run's settings and outputs.
func (c *Coordinator) storeOfRun(run *weirv1.Run) *teamscope.Store {
	var limits *weirv1.TaskScope
	c.store.view(func(m *state.Machine) { limits = m.Scope(run) })
	store := teamscope.New(c.blobs, limits)
	store.AllowFiles(run.GetFiles())
	return store
}

// completeRuns is object.Store.CompleteRuns within the scope of each run.
func (c *Coordinator) completeRuns(ctx context.Context, runs []*weirv1.Run, limit int) error {
	several := false
	c.store.view(func(m *state.Machine) { several = state.SeveralTeams(m.Access()) })
	if !several {
		return cas.In(c.blobs).CompleteRuns(ctx, runs, limit)
	}
	for _, run := range runs {
		limit -= proto.Size(run)
	}
	for _, run := range runs {
		store := c.storeOfRun(run)
		store.Allow(run.GetFileList().GetDigest())
		limit += proto.Size(run)
		if err := cas.In(store).CompleteRuns(ctx, []*weirv1.Run{run}, limit); err != nil {
			return err
		}
		limit -= proto.Size(run)
	}
	return nil
}

// accessOfRun returns which files and buckets the leader reads for a run: no more than its steps could.
func (t *term) accessOfRun(run *weirv1.Run) source.Access {
	var limits *weirv1.TaskScope
	t.store.store.view(func(m *state.Machine) { limits = m.Scope(run) })
	t.addBuckets(limits)
	return source.Access{
		Buckets: teamscope.Buckets(limits, t.cfg.Storage), Private: teamscope.NewPrivate(t.cfg.Storage, t.cfg.Directory), PublicOnly: !t.cfg.Development,
	}
}

// bucketAccess returns the policy in effect for the teams that m shows, and whether it is open only because of an upgrade.
func (c *Coordinator) bucketAccess(m *state.Machine) (policy *weirv1.BucketAccess, inherited bool) {
	policy = m.BucketAccess()
	switch {
	case policy.Mode != weirv1.BucketMode_BUCKET_MODE_UNSPECIFIED:
	case c.cfg.Development:
		policy.Mode = weirv1.BucketMode_BUCKET_MODE_ANY_ENDPOINT
	case m.FoundedWith(state.RuleScopes):
		policy.Mode = weirv1.BucketMode_BUCKET_MODE_RESTRICTED
	default:
		policy.Mode, inherited = weirv1.BucketMode_BUCKET_MODE_OPEN, true
	}
	return policy, inherited
}

// addBuckets adds the bucket policy and the credentials of its team to a scope.
func (t *term) addBuckets(limits *weirv1.TaskScope) {
	key := state.Task{Team: limits.Team}
	t.store.store.view(func(m *state.Machine) {
		limits.Buckets, _ = t.bucketAccess(m.For(rbac.Teams{limits.Team}))
		for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"} {
			if m.Secret(limits.Team, name) != nil {
				key.Secrets = append(key.Secrets, &weirv1.SecretUse{Variable: name, Name: name})
			}
		}
	})
	if len(key.Secrets) == 0 {
		return
	}
	values := make(map[string]string)
	for _, secret := range t.openSecrets(key) {
		values[secret.Variable] = string(secret.Value) // A lost secret counts as unset.
	}
	if id, secret := values["AWS_ACCESS_KEY_ID"], values["AWS_SECRET_ACCESS_KEY"]; id != "" && secret != "" {
		limits.Credentials = &weirv1.BucketCredentials{AccessKeyId: id, SecretAccessKey: secret, SessionToken: values["AWS_SESSION_TOKEN"]}
	}
}

func (s *controlService) GetBucketAccess(ctx context.Context, _ *weirv1.GetBucketAccessRequest) (*weirv1.GetBucketAccessResponse, error) {
	response := new(weirv1.GetBucketAccessResponse)
	return response, callOf(ctx).term.read(ctx, func(m *state.Machine) { response.Access, response.Inherited = s.bucketAccess(m) })
}

func (s *controlService) ChangeBucketAccess(ctx context.Context, request *weirv1.ChangeBucketAccessRequest) (*weirv1.ChangeBucketAccessResponse, error) {
	t := callOf(ctx).term
	if err := t.knows(ctx, state.RuleScopes); err != nil {
		return nil, err
	}
	if mode := request.GetMode(); mode < 0 || mode > weirv1.BucketMode_BUCKET_MODE_OPEN {
		return nil, status.Errorf(codes.InvalidArgument, "invalid mode %v; use 'restricted' or 'open'", mode)
	}
	for _, grant := range slices.Concat(request.GetAdd(), request.GetRemove()) {
		canonical, err := bucket.Grant(grant.GetUrl(), t.cfg.Storage)
		if err != nil {
			return nil, status.Error(codes.InvalidArgument, err.Error())
		}
		grant.Url = canonical
	}
	change := &weirv1.AccessChange{Change: &weirv1.AccessChange_Buckets{Buckets: request}}
	_, err := t.execute(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_ChangeAccess{ChangeAccess: change}})
	return new(weirv1.ChangeBucketAccessResponse), refusal(err)
}

// ownerBackfillInterval is how long a checkpoint that a worker of an earlier release wrote can stay without an owner.
const ownerBackfillInterval = 10 * time.Minute

// backfillCheckpointOwners records the teams of runs whose workers did not, until ctx ends. It waits for a second team.
func (t *term) backfillCheckpointOwners(ctx context.Context) {
	for ctx.Err() == nil {
		var upgraded, several bool
		changed := t.store.watch(aboutAccess, func(m *state.Machine) {
			upgraded, several = !m.FoundedWith(state.RuleScopes), state.SeveralTeams(m.Access())
		})
		if !upgraded || !several {
			wait(ctx, changed, time.Time{})
			continue
		}
		runs, err := reader.WithoutOwner(ctx, t.blobs)
		for _, run := range runs {
			team, runErr := t.teamOfRun(ctx, strconv.FormatUint(run, 10))
			if team != "" {
				runErr = reader.SetOwner(ctx, t.blobs, run, team)
			}
			if runErr != nil {
				err = runErr
			}
		}
		if err != nil && ctx.Err() == nil {
			t.logger.Warn("cannot record the teams of older checkpoints; retrying later", "error", err)
		}
		wait(ctx, nil, time.Now().Add(ownerBackfillInterval))
	}
}
