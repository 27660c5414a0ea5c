package coordinator

import (
	"bytes"
	"context"
	"errors"
	"path"
	"regexp"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/rbac"
	teamscope "github.com/weir-ml/weir/internal/security/scope"
)

// Content is stored once, whoever brings it, under a digest that stands in records and in what people send each other. So whoever knows a
// digest may be anybody. A team may name content that it has brought, or that its steps have made:
//
//	holders/DIGEST/TEAM    empty
//
// Whoever has all chunks of larger content has that, too. What nobody holds is from before there were teams, and belongs to the first one.

const (
	holdersFolder = teamscope.OwnersPrefix
	// inChunks stands in the place of a team for content that is held by its chunks.
	inChunks = teamscope.OwnedByChunks
	// maxHoldings is how many are remembered, and holdersAtOnce how many are looked up at the same time.
	maxHoldings, holdersAtOnce = 100_000, 16
)

// holdings remembers who holds what: that never ends. The zero value knows nothing.
type holdings struct {
	mu    sync.Mutex // guards known
	known map[[2]string]bool
}

func (h *holdings) has(digest, team string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.known[[2]string{digest, team}]
}

func (h *holdings) keep(digest, team string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.known == nil || len(h.known) >= maxHoldings {
		h.known = make(map[[2]string]bool)
	}
	h.known[[2]string{digest, team}] = true
}

// severalTeams reports whether content has to be kept apart at all.
func (t *term) severalTeams() (several bool) {
	t.store.view(func(m *state.Machine) { several = len(m.Access().GetTeams()) > 0 })
	return several
}

// hold notes that a team has content.
func (t *term) hold(ctx context.Context, digest, team string) error {
	if t.holdings.has(digest, team) {
		return nil
	}
	_, err := t.blobs.Create(ctx, holdersFolder+digest+"/"+team, nil)
	if err == nil && team != inChunks {
		t.holdings.keep(digest, team)
	}
	return err
}

// mayName reports whether one of the teams that t shows has content.
func (t *term) mayName(ctx context.Context, digest string) (bool, error) {
	teams := t.store.teams
	if teams == nil || slices.ContainsFunc(teams, func(team string) bool { return t.holdings.has(digest, team) }) {
		return true, nil
	}
	holders, err := t.blobs.List(ctx, holdersFolder+digest+"/")
	if err != nil {
		return false, err
	}
	for _, holder := range holders {
		if team := path.Base(holder.Key); teams.Has(team) {
			t.holdings.keep(digest, team)
			return true, nil
		}
	}
	if len(holders) == 0 {
		return teams.Has(rbac.DefaultTeam), nil
	}
	if !slices.ContainsFunc(holders, func(holder blob.Object) bool { return path.Base(holder.Key) == inChunks }) {
		return false, nil
	}
	chunks, _, err := cas.In(t.blobs).Needs(ctx, digest)
	if errors.Is(err, blob.ErrNotFound) || errors.Is(err, cas.ErrDamaged) {
		return false, nil
	}
	if err != nil || len(chunks) == 0 {
		return false, err
	}
	strange, err := t.strange(ctx, chunks)
	return len(strange) == 0, err
}

// strange returns those digests whose content none of the teams has that t shows, in order.
func (t *term) strange(ctx context.Context, digests []string) ([]string, error) {
	known := make([]bool, len(digests))
	looking, within := errgroup.WithContext(ctx)
	looking.SetLimit(holdersAtOnce)
	for i, digest := range digests {
		looking.Go(func() (err error) {
			known[i], err = t.mayName(within, digest)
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

// checkContent refuses a request that names content of other teams, in the words for what is not stored.
func (t *term) checkContent(ctx context.Context, request any) error {
	message, ok := request.(proto.Message)
	switch request.(type) {
	case *weirv1.StoreObjectsRequest, *weirv1.FindObjectsRequest: // They look at it themselves.
		return nil
	case *weirv1.SubmitJobRequest: // A job is text and refers to nothing. Its variables may be keys that look like digests, and stay secret.
		return nil
	}
	if !ok || t.store.teams == nil || !t.severalTeams() {
		return nil
	}
	text, err := proto.Marshal(message)
	if err != nil {
		return err
	}
	return t.checkMentions(ctx, text, 0)
}

// maxDepth bounds how values refer to values.
const maxDepth = 4

// storedValue finds references to stored values, in JSON and in specs.
var storedValue = sync.OnceValue(func() *regexp.Regexp {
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
func (t *term) checkMentions(ctx context.Context, text []byte, depth int) error {
	objects := cas.In(t.blobs)
	text = unescapeASCII(text)
	mentioned := cas.Mentions(text)
	strange, err := t.strange(ctx, mentioned)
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
	for _, value := range storedValue().FindAllSubmatch(text, -1) {
		if depth == maxDepth {
			return status.Error(codes.InvalidArgument, "references between stored values are nested too deeply")
		}
		content, err := objects.Get(ctx, string(value[1]), control.MaxMessageBytes)
		if err == nil { // Else whoever wants it says what is wrong.
			err = t.checkMentions(ctx, content, depth+1)
		} else if ctx.Err() == nil {
			err = nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// holdOutputs makes the team of a task an owner of what its outputs refer to. It is for workers of earlier releases, which
// do not record what they store.
func (t *term) holdOutputs(ctx context.Context, taskID string, outputs map[string]string) {
	if !t.severalTeams() {
		return
	}
	id, err := state.ParseTaskID(taskID)
	if err != nil {
		return
	}
	var owner state.Owner
	t.store.view(func(m *state.Machine) { owner = m.Owner(state.Thing{Kind: state.KindRun, Name: id.Run}, nil) })
	for _, value := range outputs {
		digests, _ := cas.References(value) // What cannot be read refers to nothing.
		for _, digest := range digests {
			if err := t.hold(ctx, digest, owner.Team); err != nil && ctx.Err() == nil {
				t.logger.Warn("cannot record the team of an output; its users cannot refer to it by digest", "task", taskID, "error", err)
			}
		}
	}
}
