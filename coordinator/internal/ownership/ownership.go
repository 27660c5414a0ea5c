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
	"fmt"
	"path"
	"slices"
	"strconv"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/memo"
	"github.com/weir-ml/weir/coordinator/internal/secrets"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/rbac"
	teamscope "github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/readahead"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Registry records which teams own which content. It is safe for concurrent use.
type Registry struct {
	term   *leader.Term
	runs   lookup.View
	owners memo.Map[[2]string, bool] // by digest and team; ownership is never revoked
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
func (r *Registry) IsKnownOwner(digest, team string) bool {
	_, known := r.owners.Get([2]string{digest, team})
	return known
}

// Content is deduplicated across teams, and digests appear in records and messages, so knowing a digest proves nothing.
// A team may reference only content that it uploaded or that its steps produced. An empty marker records ownership:
//
//	holders/DIGEST/TEAM
//
// A team that owns all chunks of a large object owns the object. Content without a marker predates teams and belongs to
// the default team.

const (
	ownersPrefix = teamscope.OwnersPrefix
	// inChunks replaces the team in the marker of an object whose ownership follows from its chunks.
	inChunks = teamscope.OwnedByChunks
	// maxCachedOwners limits the size of Registry.owners, and maxOwnerLookups the concurrent reads of markers.
	maxCachedOwners, maxOwnerLookups = 100_000, 16
)

// HasSeveralTeams reports whether any team besides the default exists, so that content must be isolated.
func HasSeveralTeams(t *leader.Term) (several bool) {
	t.View(func(m *state.Machine) { several = len(m.Access().GetTeams()) > 0 })
	return several
}

// recordOwner records that a team owns an object.
func (v View) recordOwner(ctx context.Context, digest, team string) error {
	if v.registry.IsKnownOwner(digest, team) {
		return nil
	}
	_, err := v.term.Blobs().Create(ctx, ownersPrefix+digest+"/"+team, nil)
	if err == nil && team != inChunks {
		v.registry.owners.Put([2]string{digest, team}, true, maxCachedOwners)
	}
	return err
}

// owns reports whether any team of the view owns an object.
func (v View) owns(ctx context.Context, digest string) (bool, error) {
	teams := v.term.Teams()
	if teams == nil || slices.ContainsFunc(teams, func(team string) bool { return v.registry.IsKnownOwner(digest, team) }) {
		return true, nil
	}
	ownerMarkers, err := v.term.Blobs().List(ctx, ownersPrefix+digest+"/")
	if err != nil {
		return false, err
	}
	for _, marker := range ownerMarkers {
		if team := path.Base(marker.Key); teams.Has(team) {
			v.registry.owners.Put([2]string{digest, team}, true, maxCachedOwners)
			return true, nil
		}
	}
	if len(ownerMarkers) == 0 {
		return teams.Has(rbac.DefaultTeam), nil
	}
	if !slices.ContainsFunc(ownerMarkers, func(marker blob.Object) bool { return path.Base(marker.Key) == inChunks }) {
		return false, nil
	}
	chunks, _, err := cas.New(v.term.Blobs()).Needs(ctx, digest)
	if blob.IsLost(err) {
		return false, nil
	}
	if err != nil || len(chunks) == 0 {
		return false, err
	}
	unowned, err := v.Unowned(ctx, chunks)
	return len(unowned) == 0, err
}

// Unowned returns the digests that no team of the view owns, in their original order.
func (v View) Unowned(ctx context.Context, digests []string) ([]string, error) {
	known := make([]bool, len(digests))
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(maxOwnerLookups)
	for i, digest := range digests {
		group.Go(func() (err error) {
			known[i], err = v.owns(groupCtx, digest)
			return err
		})
	}
	err := group.Wait()
	var unowned []string
	for i, digest := range digests {
		if !known[i] {
			unowned = append(unowned, digest)
		}
	}
	return unowned, err
}

// CheckRequest rejects a request that references another team's content. The error is the same as for missing content,
// so it does not reveal that the content exists.
func (v View) CheckRequest(ctx context.Context, request any) error {
	message, ok := request.(proto.Message)
	switch request.(type) {
	case *weirv1.StoreObjectsRequest, *weirv1.FindObjectsRequest: // Their handlers check ownership.
		return nil
	case *weirv1.SubmitJobRequest: // A job references no objects, and its variables may be secret keys that look like digests.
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

// maxDepth limits the nesting of references between stored values.
const maxDepth = 4

// StoredValuePattern finds references to stored values, in JSON and in specs.
var StoredValuePattern = lazyregexp.New(`\$object\W+([0-9a-f]{64})`)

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

// checkMentions checks the ownership of every digest in text, and recursively in the stored values that it references.
func (v View) checkMentions(ctx context.Context, text []byte, depth int) error {
	objects := cas.New(v.term.Blobs())
	text = unescapeASCII(text)
	mentioned := cas.Mentions(text)
	unowned, err := v.Unowned(ctx, mentioned)
	if err != nil {
		return err
	}
	missing, err := objects.Missing(ctx, unowned)
	if err != nil {
		return err
	}
	for _, digest := range unowned {
		if !slices.Contains(missing, digest) { // A missing digest is either a false match, or is reported when its object is read.
			return status.Errorf(codes.InvalidArgument, "digest %s not found; upload the file first", digest)
		}
	}
	for _, value := range StoredValuePattern().FindAllSubmatch(text, -1) {
		if depth == maxDepth {
			return status.Error(codes.InvalidArgument, "references between stored values are nested too deeply")
		}
		content, err := objects.Get(ctx, string(value[1]), control.MaxMessageBytes)
		if err == nil { // A read error is reported when the value is used.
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

// encoderBytes is about the memory that storing even the smallest content takes.
const encoderBytes = 1 << 20

// Store writes uploaded content without recording an owner. See StoreOwned.
func (v View) Store(ctx context.Context, request *weirv1.StoreObjectsRequest) error {
	objects := cas.New(v.term.Blobs())
	contents := request.GetContents()
	for _, content := range contents {
		if len(content) > cas.ChunkBytes {
			return status.Errorf(codes.InvalidArgument, "object is too large: got %d bytes, the limit is %d; upload larger objects in chunks",
				len(content), cas.ChunkBytes)
		}
	}
	size := func(i int) int64 { return encoderBytes + 2*int64(len(contents[i])) }
	err := readahead.Each(ctx, len(contents), size, func(ctx context.Context, i int) error {
		_, err := objects.Put(ctx, contents[i])
		return err
	})
	if blob.IsNoSpace(err) {
		return fmt.Errorf("store uploaded content: %w; free space with 'weir run rm' and 'weir store prune'", err)
	} else if err != nil {
		return fmt.Errorf("store uploaded content: %w", err)
	}
	for _, joined := range request.GetJoined() {
		ref := cas.Ref{Digest: joined.GetContent().GetDigest(), Bytes: int64(joined.GetContent().GetBytes())}
		if err := objects.Join(ctx, ref, joined.GetChunks()); err != nil {
			return err
		}
	}
	return nil
}

// StoreOwned writes uploaded content and records the caller's team as an owner.
func (v View) StoreOwned(ctx context.Context, request *weirv1.StoreObjectsRequest) error {
	teamView := v.registry.For(v.term.ForTeam(v.term.Team()))
	team := cmp.Or(v.term.Team(), rbac.DefaultTeam)
	var uploaded, joined []string
	for _, content := range request.GetContents() {
		uploaded = append(uploaded, cas.Digest(content))
	}
	for _, large := range request.GetJoined() {
		if unowned, err := teamView.Unowned(ctx, large.GetChunks()); err != nil {
			return err
		} else if len(unowned) > 0 {
			return status.Errorf(codes.InvalidArgument, "digest %s not found; upload all chunks first", unowned[0])
		}
		joined = append(joined, large.GetContent().GetDigest())
	}
	all := slices.Concat(uploaded, joined)
	missing, err := cas.New(v.term.Blobs()).Missing(ctx, all)
	if err != nil {
		return err
	}
	existing := slices.DeleteFunc(all, func(digest string) bool { return slices.Contains(missing, digest) })
	if err := markEach(ctx, existing, v.keepDefaultOwner); err != nil {
		return err
	}
	if err := v.Store(ctx, request); err != nil {
		return err
	}
	if err := markEach(ctx, uploaded, func(ctx context.Context, digest string) error { return v.recordOwner(ctx, digest, team) }); err != nil {
		return err
	}
	// The digest was not verified against the chunks, so ownership follows the chunks.
	return markEach(ctx, joined, func(ctx context.Context, digest string) error { return v.recordOwner(ctx, digest, inChunks) })
}

// markEach calls mark concurrently for each distinct digest.
func markEach(ctx context.Context, digests []string, mark func(ctx context.Context, digest string) error) error {
	digests = slices.Compact(slices.Sorted(slices.Values(digests)))
	return readahead.Each(ctx, len(digests), readahead.AtMost(0), func(ctx context.Context, i int) error { return mark(ctx, digests[i]) })
}

// StoreOfRun returns the blob store for following the references in a run's settings and outputs.
func StoreOfRun(t *leader.Term, run *weirv1.Run) *teamscope.Store {
	var limits *weirv1.TaskScope
	t.ViewAll(func(m *state.Machine) { limits = m.Scope(run) })
	store := teamscope.New(t.Blobs(), limits)
	store.AllowFiles(run.GetFiles())
	return store
}

// CompleteRuns is cas.Store.ResolveRuns, limited to the scope of each run.
func CompleteRuns(ctx context.Context, t *leader.Term, runs []*weirv1.Run, limit int) error {
	several := false
	t.ViewAll(func(m *state.Machine) { several = access.SeveralTeams(m.Access()) })
	if !several {
		return cas.New(t.Blobs()).ResolveRuns(ctx, runs, limit)
	}
	for _, run := range runs {
		limit -= proto.Size(run)
	}
	for _, run := range runs {
		store := StoreOfRun(t, run)
		store.Allow(run.GetFileList().GetDigest())
		limit += proto.Size(run)
		if err := cas.New(store).ResolveRuns(ctx, []*weirv1.Run{run}, limit); err != nil {
			return err
		}
		limit -= proto.Size(run)
	}
	return nil
}

// AccessOfRun returns the files and buckets that the leader may read for a run: no more than its steps could.
func AccessOfRun(t *leader.Term, run *weirv1.Run) source.Access {
	var limits *weirv1.TaskScope
	t.ViewAll(func(m *state.Machine) { limits = m.Scope(run) })
	AddBuckets(t, limits)
	return source.Access{
		Buckets: teamscope.Buckets(limits, t.Config().Storage),
		Private: teamscope.NewPrivate(t.Config().Storage, t.Config().Directory), PublicOnly: !t.Config().Development,
	}
}

// BucketAccess returns the policy in effect for the teams that m shows, and whether it is open only because of an upgrade.
func BucketAccess(t *leader.Term, m *state.Machine) (policy *weirv1.BucketAccess, inherited bool) {
	policy = m.Directory().BucketAccess()
	switch {
	case policy.Mode != weirv1.BucketMode_BUCKET_MODE_UNSPECIFIED:
	case t.Config().Development:
		policy.Mode = weirv1.BucketMode_BUCKET_MODE_ANY_ENDPOINT
	case m.FoundedWith(rules.Scopes):
		policy.Mode = weirv1.BucketMode_BUCKET_MODE_RESTRICTED
	default:
		policy.Mode, inherited = weirv1.BucketMode_BUCKET_MODE_OPEN, true
	}
	return policy, inherited
}

// AddBuckets adds the bucket policy and the credentials of its team to a scope.
func AddBuckets(t *leader.Term, limits *weirv1.TaskScope) {
	key := stateview.Task{Team: limits.Team}
	t.ViewAll(func(m *state.Machine) {
		limits.Buckets, _ = BucketAccess(t, m.For(rbac.Teams{limits.Team}))
		for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"} {
			if m.Directory().Secret(limits.Team, name) != nil {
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

// backfillRetryInterval is the pause after a failed backfill of owners.
const backfillRetryInterval = 10 * time.Minute

// Run records the owners of the checkpoints that releases before log format 6 wrote. It waits until the cluster has several
// teams, and returns when all owners are recorded or ctx is canceled.
func (r *Registry) Run(ctx context.Context) {
	for ctx.Err() == nil {
		var upgraded, several bool
		changed := r.term.Watch(fsm.TopicAccess, func(m *state.Machine) {
			upgraded, several = !m.FoundedWith(rules.Scopes), access.SeveralTeams(m.Access())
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
			err = cmp.Or(runErr, err)
		}
		if err == nil || ctx.Err() != nil {
			return
		}
		r.term.Logger().Warn("cannot record the teams of older checkpoints; retrying later", "error", err)
		wait.Until(ctx, nil, time.Now().Add(backfillRetryInterval))
	}
}
