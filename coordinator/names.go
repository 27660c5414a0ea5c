package coordinator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// names finds what the names in a spec mean, and keeps it for the run: a name is looked up once.
type names struct {
	t *term
	// known are those that were looked up before, by the run that is tried again or by its parent.
	known []*weirv1.NameUse
	// used are those that the spec has.
	used []*weirv1.NameUse
	// awaited are the causes for which the workflow starts: what they name may have no version yet. Then used stays as it is.
	awaited []*weirv1.Start
}

// kindOf says which names are meant where a value of some kind is wanted.
func kindOf(kind workflow.Kind) string {
	switch kind {
	case workflow.File, workflow.Records:
		return state.KindData
	case workflow.WorkflowKind:
		return state.KindWorkflow
	}
	return state.KindModel
}

// placeholderValue stands for a model or dataset that does not exist. Every setting that accepts a name accepts it.
const placeholderValue = `{"$file":"later","bytes":0,"object":""}`

// find is the lookup for workflow.Compile.
func (n *names) find(wanted workflow.Kind, name workflow.Name) (string, error) {
	kind := kindOf(wanted)
	same := func(use *weirv1.NameUse) bool { return use.Kind == kind && use.Written == name.String() }
	if i := slices.IndexFunc(n.used, same); i >= 0 {
		return n.value(n.used[i])
	}
	if !n.t.soonHas(n.t.ctx, state.RuleNames) {
		return "", errors.New("named models and datasets require the newest release of Weir on all coordinators")
	}
	var use *weirv1.NameUse
	var err error
	if i := slices.IndexFunc(n.known, same); i >= 0 {
		use = n.known[i]
	} else {
		n.t.store.view(func(m *state.Machine) { use, err = m.Find(kind, name) })
	}
	if err != nil {
		if slices.ContainsFunc(n.awaited, func(s *weirv1.Start) bool { return awaits(s, kind, name.Base) }) {
			return placeholderValue, nil
		}
		return "", errors.New(strings.TrimPrefix(err.Error(), state.ErrNotFound.Error()+": "))
	}
	n.used = append(n.used, use)
	return n.value(use)
}

// value returns what a name stands for. A workflow is read now, and may lie in the blob store.
func (n *names) value(use *weirv1.NameUse) (string, error) {
	if use.Kind != state.KindWorkflow {
		return use.Value, nil
	}
	ctx, cancel := context.WithTimeout(n.t.ctx, rpcTimeout)
	defer cancel()
	return cas.In(n.t.blobs).Resolve(ctx, use.Value)
}

// awaits reports whether a workflow starts when there is a new version of something.
func awaits(start *weirv1.Start, kind, base string) bool {
	wanted := start.GetData()
	if kind == state.KindModel {
		wanted = start.GetModel()
	}
	name, ok := workflow.ParseName(wanted)
	return wanted == base || ok && name.Base == base
}

// named refuses what older coordinators would not understand.
func (t *term) named() error {
	if !t.soonHas(t.ctx, state.RuleNames) {
		return status.Error(codes.FailedPrecondition, "this feature requires the newest release of Weir on all coordinators; upgrade them")
	}
	return nil
}

func (s *controlService) AddVersion(ctx context.Context, request *weirv1.AddVersionRequest) (*weirv1.AddVersionResponse, error) {
	t := callOf(ctx).term
	if err := t.named(); err != nil {
		return nil, err
	}
	if err := t.checkStoreQuota(ctx, t.team, request.GetRequestId()); err != nil {
		return nil, err
	}
	added := request.GetVersion()
	if added == nil {
		return nil, status.Error(codes.InvalidArgument, "the 'version' field is missing; set it to an object with 'kind', 'name' and 'value'")
	}
	if added.GetKind() == state.KindModel {
		return t.addForeign(ctx, request)
	}
	err := t.readable(ctx, added.GetValue())
	if err != nil {
		return nil, err
	}
	if added.GetDigest() == "" {
		added.Digest = cas.Digest([]byte(added.GetValue()))
	}
	if added.Value, err = cas.In(t.blobs).Pack(ctx, added.GetValue()); err != nil {
		return nil, err
	}
	if _, err := t.execute(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_AddVersion{AddVersion: added}}); err != nil {
		return nil, err
	}
	response := new(weirv1.AddVersionResponse)
	t.store.view(func(m *state.Machine) {
		for _, version := range m.Versions(added.GetKind(), added.GetName()) {
			if version.Digest == added.GetDigest() {
				response.Version = version
			}
		}
	})
	hideForeignUses(ctx, t, response.Version)
	return response, nil
}

// addForeign registers a version of a model that Weir has not trained. Its value is a foreign.Description, whose files are stored.
func (t *term) addForeign(ctx context.Context, request *weirv1.AddVersionRequest) (*weirv1.AddVersionResponse, error) {
	name := request.GetVersion().GetName()
	if problem := workflow.CheckBase(name); problem != "" { // before it becomes a key of the store
		return nil, status.Errorf(codes.InvalidArgument, "%q: %s", name, problem)
	}
	description, err := foreign.Parse([]byte(request.GetVersion().GetValue()))
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "%v", err)
	}
	exported, err := foreign.Register(ctx, t.blobs, name, description)
	if err != nil {
		return nil, err
	}
	value, err := json.Marshal(exported)
	if err != nil {
		return nil, err
	}
	added := &weirv1.NamedVersion{Kind: state.KindModel, Name: name, Value: string(value), Digest: exported.Digest, Bytes: uint64(description.Bytes())}
	if _, err := t.execute(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_AddVersion{AddVersion: added}}); err != nil {
		return nil, err
	}
	t.store.view(func(m *state.Machine) {
		for _, version := range m.Models(name) {
			if version.Digest == exported.Digest {
				added.Version, added.CreatedAt = version.Version, version.CreatedAt
			}
		}
	})
	return &weirv1.AddVersionResponse{Version: added}, nil
}

// readable refuses the value of a version that no run could read: text that is no JSON, and files that nobody has stored.
func (t *term) readable(ctx context.Context, value string) error {
	if value == "" {
		return nil // The state says what is missing.
	}
	digests, err := cas.References(value)
	if !json.Valid([]byte(value)) || err != nil {
		return status.Errorf(codes.InvalidArgument, "the version's 'value' must be JSON, got %.80q; to upload a file, use PUT /api/v1/data/NAME/FILE", value)
	}
	missing, err := cas.In(t.blobs).Missing(ctx, digests)
	if err == nil && len(missing) > 0 {
		err = status.Errorf(codes.InvalidArgument, "digest %s not found; upload the file first", missing[0])
	}
	return err
}

func (s *controlService) ListVersions(ctx context.Context, request *weirv1.ListVersionsRequest) (*weirv1.ListVersionsResponse, error) {
	response := new(weirv1.ListVersionsResponse)
	t := callOf(ctx).term
	err := t.read(ctx, func(m *state.Machine) { response.Versions = m.Versions(request.GetKind(), request.GetName()) })
	hideForeignUses(ctx, t, response.Versions...)
	return response, err
}

func (s *controlService) RemoveVersion(ctx context.Context, request *weirv1.RemoveVersionRequest) (*weirv1.RemoveVersionResponse, error) {
	t := callOf(ctx).term
	if err := t.named(); err != nil {
		return nil, err
	}
	inUse := ""
	err := t.read(ctx, func(m *state.Machine) { inUse = m.InUse(request.GetKind(), request.GetName(), request.GetVersion()) })
	if err != nil {
		return nil, err
	}
	if inUse != "" {
		return nil, status.Error(codes.FailedPrecondition, inUse)
	}
	_, err = t.execute(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_RemoveVersion{RemoveVersion: request}})
	return &weirv1.RemoveVersionResponse{}, err
}

func (s *controlService) SetAlias(ctx context.Context, request *weirv1.SetAliasRequest) (*weirv1.SetAliasResponse, error) {
	t := callOf(ctx).term
	if err := t.named(); err != nil {
		return nil, err
	}
	response := new(weirv1.SetAliasResponse)
	var err error
	known := t.read(ctx, func(m *state.Machine) {
		response.Previous = m.Alias(request.GetKind(), request.GetName(), request.GetAlias())
		if request.GetVersion() > 0 { // for a message that says what there is instead
			_, err = m.Find(request.GetKind(), workflow.Name{Base: request.GetName(), Version: fmt.Sprint(request.GetVersion())})
		}
	})
	if err = errors.Join(known, err); err != nil {
		return nil, err
	}
	_, err = t.execute(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_SetAlias{SetAlias: request}})
	return response, err
}
