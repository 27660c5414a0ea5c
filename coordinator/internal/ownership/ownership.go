// Package ownership keeps teams apart in the blob store, which stores equal content only once.
//
// Registry records which teams have uploaded or produced which content, and its View refuses requests that name the
// content of other teams. StoreOfRun and AccessOfRun limit what the leader reads on behalf of a run to what the run's own
// steps could read.
package ownership

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/fsm"
	"github.com/weir-ml/weir/coordinator/internal/leader"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/secrets"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/checkpoint/reader"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/rbac"
	teamscope "github.com/weir-ml/weir/internal/security/scope"
)

// Registry records which teams own which content. It is safe for concurrent use.
type Registry struct {
	term   *leader.Term
	runs   lookup.View
	owners ownerCache
}

// NewRegistry returns the registry for a term.
func NewRegistry(t *leader.Term, finder *lookup.Finder) *Registry {
	return &Registry{term: t, runs: finder.For(t)}
}

// View is the content that the teams of one leader.Term own.
type View struct {
	term     *leader.Term
	registry *Registry
}

// For returns the view of t.
func (r *Registry) For(t *leader.Term) View { return View{t, r} }

// IsKnownOwner reports whether team is known to own the content, without reading the blob store.
func (r *Registry) IsKnownOwner(digest, team string) bool { return r.owners.has(digest, team) }

// Content is stored once, whoever brings it, under a digest that stands in records and in what people send each other. So whoever knows a
// digest may be anybody. A team may name content that it has brought, or that its steps have made:
//
//	holders/DIGEST/TEAM    empty
//
// Whoever has all chunks of larger content has that, too. What nobody holds is from before there were teams, and belongs to the first one.

const (
	ownersPrefix = teamscope.OwnersPrefix
	// inChunks stands in the place of a team for content that is held by its chunks.
	inChunks = teamscope.OwnedByChunks
	// maxCachedOwners is how many are remembered, and maxOwnerLookups how many are looked up at the same time.
	maxCachedOwners, maxOwnerLookups = 100_000, 16
)

// ownerCache remembers who holds what: that never ends. The zero value knows nothing.
type ownerCache struct {
	mu    sync.Mutex // guards known
	known map[[2]string]bool
}

func (h *ownerCache) has(digest, team string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.known[[2]string{digest, team}]
}

func (h *ownerCache) add(digest, team string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.known == nil || len(h.known) >= maxCachedOwners {
		h.known = make(map[[2]string]bool)
	}
	h.known[[2]string{digest, team}] = true
}

// HasSeveralTeams reports whether content has to be kept apart at all.
func HasSeveralTeams(t *leader.Term) (several bool) {
	t.View(func(m *state.Machine) { several = len(m.Access().GetTeams()) > 0 })
	return several
}

// recordOwner notes that a team has content.
func (v View) recordOwner(ctx context.Context, digest, team string) error {
	if v.registry.owners.has(digest, team) {
		return nil
	}
	_, err := v.term.Blobs().Create(ctx, ownersPrefix+digest+"/"+team, nil)
	if err == nil && team != inChunks {
		v.registry.owners.add(digest, team)
	}
	return err
}

// owns reports whether one of the teams that t shows has content.
func (v View) owns(ctx context.Context, digest string) (bool, error) {
	teams := v.term.Teams()
	if teams == nil || slices.ContainsFunc(teams, func(team string) bool { return v.registry.owners.has(digest, team) }) {
		return true, nil
	}
	holders, err := v.term.Blobs().List(ctx, ownersPrefix+digest+"/")
	if err != nil {
		return false, err
	}
	for _, holder := range holders {
		if team := path.Base(holder.Key); teams.Has(team) {
			v.registry.owners.add(digest, team)
			return true, nil
		}
	}
	if len(holders) == 0 {
		return teams.Has(rbac.DefaultTeam), nil
	}
	if !slices.ContainsFunc(holders, func(holder blob.Object) bool { return path.Base(holder.Key) == inChunks }) {
		return false, nil
	}
	chunks, _, err := cas.In(v.term.Blobs()).Needs(ctx, digest)
	if errors.Is(err, blob.ErrNotFound) || errors.Is(err, cas.ErrDamaged) {
		return false, nil
	}
	if err != nil || len(chunks) == 0 {
		return false, err
	}
	strange, err := v.Unowned(ctx, chunks)
	return len(strange) == 0, err
}

// Unowned returns those digests whose content none of the teams has that t shows, in order.
func (v View) Unowned(ctx context.Context, digests []string) ([]string, error) {
	known := make([]bool, len(digests))
	looking, within := errgroup.WithContext(ctx)
	looking.SetLimit(maxOwnerLookups)
	for i, digest := range digests {
		looking.Go(func() (err error) {
			known[i], err = v.owns(within, digest)
			return err
		})
	}
	err := looking.Wait()
	var strange []string
	for i, digest := range digests {
		if !known[i] {
			strange = append(strange, digest)
		}
	}
	return strange, err
}

// CheckRequest refuses a request that names content of other teams, in the words for what is not stored.
func (v View) CheckRequest(ctx context.Context, request any) error {
	message, ok := request.(proto.Message)
	switch request.(type) {
	case *weirv1.StoreObjectsRequest, *weirv1.FindObjectsRequest: // They look at it themselves.
		return nil
	case *weirv1.SubmitJobRequest: // A job is text and refers to nothing. Its variables may be keys that look like digests, and stay secret.
		return nil
	}
	if !ok || v.term.Teams() == nil || !HasSeveralTeams(v.term) {
		return nil
	}
	text, err := proto.Marshal(message)
	if err != nil {
		return err
	}
	return v.checkMentions(ctx, text, 0)
}

// maxDepth bounds how values refer to values.
const maxDepth = 4

// StoredValuePattern finds references to stored values, in JSON and in specs.
var StoredValuePattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`\$object\W+([0-9a-f]{64})`)
})

// unescapeASCII replaces JSON escapes of ASCII characters, however deeply they are nested, so that they hide no digest.
func unescapeASCII(text []byte) []byte {
	plain := make([]byte, 0, len(text))
	for _, c := range text {
		plain = append(plain, c)
		for n := len(plain); n >= 6 && string(plain[n-6:n-2]) == `\u00`; n = len(plain) {
			code, err := strconv.ParseUint(string(plain[n-2:]), 16, 7)
			if err != nil {
				break
			}
			// Each level of nesting doubles the backslashes before an escape.
			plain = append(bytes.TrimRight(plain[:n-6], `\`), byte(code))
		}
	}
	return plain
}

// checkMentions looks at every digest in a text, and into stored values: what they refer to is named as well.
func (v View) checkMentions(ctx context.Context, text []byte, depth int) error {
	objects := cas.In(v.term.Blobs())
	text = unescapeASCII(text)
	mentioned := cas.Mentions(text)
	strange, err := v.Unowned(ctx, mentioned)
	if err != nil {
		return err
	}
	missing, err := objects.Missing(ctx, strange)
	if err != nil {
		return err
	}
	for _, digest := range strange {
		if !slices.Contains(missing, digest) { // Else it is another number, or a mistake that is told by whoever reads it.
			return status.Errorf(codes.InvalidArgument, "digest %s not found; upload the file first", digest)
		}
	}
	for _, value := range StoredValuePattern().FindAllSubmatch(text, -1) {
		if depth == maxDepth {
			return status.Error(codes.InvalidArgument, "references between stored values are nested too deeply")
		}
		content, err := objects.Get(ctx, string(value[1]), control.MaxMessageBytes)
		if err == nil { // Else whoever wants it says what is wrong.
			err = v.checkMentions(ctx, content, depth+1)
		} else if ctx.Err() == nil {
			err = nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// RecordOutputs makes the team of a task an owner of what its outputs refer to. It is for workers of earlier releases, which
// do not record what they store.
func (v View) RecordOutputs(ctx context.Context, taskID string, outputs map[string]string) {
	if !HasSeveralTeams(v.term) {
		return
	}
	id, err := state.ParseTaskID(taskID)
	if err != nil {
		return
	}
	var owner state.Owner
	v.term.View(func(m *state.Machine) { owner = m.Owner(state.Thing{Kind: state.KindRun, Name: id.Run}, nil) })
	for _, value := range outputs {
		digests, _ := cas.References(value) // What cannot be read refers to nothing.
		for _, digest := range digests {
			if err := v.recordOwner(ctx, digest, owner.Team); err != nil && ctx.Err() == nil {
				v.term.Logger().Warn("cannot record the team of an output; its users cannot refer to it by digest", "task", taskID, "error", err)
			}
		}
	}
}

// maxConcurrentStores is how many objects of one request are written at the same time.
const maxConcurrentStores = 8

// Store writes uploaded content without recording an owner. See StoreOwned.
func (v View) Store(ctx context.Context, request *weirv1.StoreObjectsRequest) error {
	objects := cas.In(v.term.Blobs())
	group, storing := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentStores)
	for _, content := range request.GetContents() {
		if len(content) > cas.ChunkBytes {
			return status.Errorf(codes.InvalidArgument, "object is too large: got %d bytes, the limit is %d; upload larger objects in chunks", len(content), cas.ChunkBytes)
		}
		group.Go(func() error {
			_, err := objects.Put(storing, content)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return fmt.Errorf("store uploaded content: %w", err)
	}
	for _, joined := range request.GetJoined() {
		whole := cas.Ref{Digest: joined.GetContent().GetDigest(), Bytes: int64(joined.GetContent().GetBytes())}
		if err := objects.Join(ctx, whole, joined.GetChunks()); err != nil {
			return err
		}
	}
	return nil
}

// StoreOwned stores what somebody brings, and notes that their team has it.
func (v View) StoreOwned(ctx context.Context, request *weirv1.StoreObjectsRequest) error {
	own, team := v.registry.For(v.term.ForTeam(v.term.Team())), cmp.Or(v.term.Team(), rbac.DefaultTeam)
	var brought, joined []string
	for _, content := range request.GetContents() {
		brought = append(brought, cas.Digest(content))
	}
	for _, large := range request.GetJoined() {
		if strange, err := own.Unowned(ctx, large.GetChunks()); err != nil {
			return err
		} else if len(strange) > 0 {
			return status.Errorf(codes.InvalidArgument, "digest %s not found; upload all chunks first", strange[0])
		}
		joined = append(joined, large.GetContent().GetDigest())
	}
	all := slices.Concat(brought, joined)
	missing, err := cas.In(v.term.Blobs()).Missing(ctx, all)
	if err != nil {
		return err
	}
	for _, digest := range all { // What is older than teams stays with the first one.
		holders, err := v.term.Blobs().List(ctx, ownersPrefix+digest+"/")
		if err == nil && len(holders) == 0 && !slices.Contains(missing, digest) {
			err = errors.Join(v.recordOwner(ctx, digest, teamscope.Unowned), v.recordOwner(ctx, digest, rbac.DefaultTeam))
		}
		if err != nil {
			return err
		}
	}
	if err := v.Store(ctx, request); err != nil {
		return err
	}
	for _, digest := range brought {
		if err := v.recordOwner(ctx, digest, team); err != nil {
			return err
		}
	}
	for _, digest := range joined { // Whose it is follows from its chunks: nobody has read whether they make it.
		if err := v.recordOwner(ctx, digest, inChunks); err != nil {
			return err
		}
	}
	return nil
}

// StoreOfRun returns the blob store for following the references in a run's settings and outputs.
func StoreOfRun(t *leader.Term, run *weirv1.Run) *teamscope.Store {
	var limits *weirv1.TaskScope
	t.ViewAll(func(m *state.Machine) { limits = m.Scope(run) })
	store := teamscope.New(t.Blobs(), limits)
	store.AllowFiles(run.GetFiles())
	return store
}

// CompleteRuns is object.Store.CompleteRuns within the scope of each run.
func CompleteRuns(ctx context.Context, t *leader.Term, runs []*weirv1.Run, limit int) error {
	several := false
	t.ViewAll(func(m *state.Machine) { several = state.SeveralTeams(m.Access()) })
	if !several {
		return cas.In(t.Blobs()).CompleteRuns(ctx, runs, limit)
	}
	for _, run := range runs {
		limit -= proto.Size(run)
	}
	for _, run := range runs {
		store := StoreOfRun(t, run)
		store.Allow(run.GetFileList().GetDigest())
		limit += proto.Size(run)
		if err := cas.In(store).CompleteRuns(ctx, []*weirv1.Run{run}, limit); err != nil {
			return err
		}
		limit -= proto.Size(run)
	}
	return nil
}

// AccessOfRun returns which files and buckets the leader reads for a run: no more than its steps could.
func AccessOfRun(t *leader.Term, run *weirv1.Run) source.Access {
	var limits *weirv1.TaskScope
	t.ViewAll(func(m *state.Machine) { limits = m.Scope(run) })
	AddBuckets(t, limits)
	return source.Access{
		Buckets: teamscope.Buckets(limits, t.Config().Storage), Private: teamscope.NewPrivate(t.Config().Storage, t.Config().Directory), PublicOnly: !t.Config().Development,
	}
}

// BucketAccess returns the policy in effect for the teams that m shows, and whether it is open only because of an upgrade.
func BucketAccess(t *leader.Term, m *state.Machine) (policy *weirv1.BucketAccess, inherited bool) {
	policy = m.BucketAccess()
	switch {
	case policy.Mode != weirv1.BucketMode_BUCKET_MODE_UNSPECIFIED:
	case t.Config().Development:
		policy.Mode = weirv1.BucketMode_BUCKET_MODE_ANY_ENDPOINT
	case m.FoundedWith(state.RuleScopes):
		policy.Mode = weirv1.BucketMode_BUCKET_MODE_RESTRICTED
	default:
		policy.Mode, inherited = weirv1.BucketMode_BUCKET_MODE_OPEN, true
	}
	return policy, inherited
}

// AddBuckets adds the bucket policy and the credentials of its team to a scope.
func AddBuckets(t *leader.Term, limits *weirv1.TaskScope) {
	key := state.Task{Team: limits.Team}
	t.ViewAll(func(m *state.Machine) {
		limits.Buckets, _ = BucketAccess(t, m.For(rbac.Teams{limits.Team}))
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
	for _, secret := range secrets.Open(t, key) {
		values[secret.Variable] = string(secret.Value) // A lost secret counts as unset.
	}
	if id, secret := values["AWS_ACCESS_KEY_ID"], values["AWS_SECRET_ACCESS_KEY"]; id != "" && secret != "" {
		limits.Credentials = &weirv1.BucketCredentials{AccessKeyId: id, SecretAccessKey: secret, SessionToken: values["AWS_SESSION_TOKEN"]}
	}
}

// ownerBackfillInterval is how long a checkpoint that a worker of an earlier release wrote can stay without an owner.
const ownerBackfillInterval = 10 * time.Minute

// Run records the teams of runs whose workers did not, until ctx ends. It waits for a second team.
func (r *Registry) Run(ctx context.Context) {
	for ctx.Err() == nil {
		var upgraded, several bool
		changed := r.term.Watch(fsm.TopicAccess, func(m *state.Machine) {
			upgraded, several = !m.FoundedWith(state.RuleScopes), state.SeveralTeams(m.Access())
		})
		if !upgraded || !several {
			wait.Until(ctx, changed, time.Time{})
			continue
		}
		runs, err := reader.WithoutOwner(ctx, r.term.Blobs())
		for _, run := range runs {
			team, runErr := r.runs.TeamOf(ctx, strconv.FormatUint(run, 10))
			if team != "" {
				runErr = reader.SetOwner(ctx, r.term.Blobs(), run, team)
			}
			if runErr != nil {
				err = runErr
			}
		}
		if err != nil && ctx.Err() == nil {
			r.term.Logger().Warn("cannot record the teams of older checkpoints; retrying later", "error", err)
		}
		wait.Until(ctx, nil, time.Now().Add(ownerBackfillInterval))
	}
}
