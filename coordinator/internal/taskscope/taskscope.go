// Package taskscope decides which keys of the blob store a task may use. A task gets the directories
// of its own run, and those of the models in its settings that its team may use. Everything else is denied, so a reference
// that this package overlooks is not found instead of leaked. Package scope enforces the result. Start with Resolver.
package taskscope

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/checkpoint/loopfiles"
	"github.com/weir-ml/weir/checkpoint/tablestore"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/job/modelspec"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/private"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
)

const (
	checkpointsPrefix = "checkpoints/"
	models            = "models/"
	// maxModelBytes bounds a model value that is stored as an object. Its large fields are separate objects.
	maxModelBytes = 1 << 20
	// maxWarmStarts bounds the chain of unregistered models that is searched for a registered base.
	maxWarmStarts = 100
)

// Resolver computes scopes.
type Resolver struct {
	// View calls its argument with the state of all teams.
	View  func(func(*state.Machine))
	Blobs blob.Store
	// TeamOfRun returns the team of a live or archived run, given its id or number, or "" if there is no such run.
	TeamOfRun func(ctx context.Context, id string) (string, error)
}

// Resolve returns the scope of a task without its buckets, or nil for a serving process. It reads the store only for a
// task that takes a model in a cluster with several teams. An error is temporary.
func (r Resolver) Resolve(ctx context.Context, task stateview.Task) (*weirv1.TaskScope, error) {
	var granted *weirv1.TaskScope
	r.View(func(m *state.Machine) { granted = m.ScopeOfTask(task.Spec.GetTaskId()) })
	if granted == nil {
		return nil, nil
	}
	run, _, _ := strings.Cut(task.Spec.GetTaskId(), "/")
	granted.Writable = []string{checkpointsPrefix + run + "/", series.Prefix(run), model.TrainingsOf(task.Spec.GetRunNumber()) + "/"}
	if !workflow.TraitsOf(task.Spec.GetOperator()).RunsCommand {
		granted.Writable = append(granted.Writable, scope.DecodedPrefix(granted.Team), tablestore.TeamPrefix(granted.Team))
	}
	var settings map[string]json.RawMessage
	_ = json.Unmarshal([]byte(task.Spec.GetConfig()), &settings) // The operator reports invalid settings.
	if granted.OnlyTeam {
		granted.Readable = []string{checkpointsPrefix, tablestore.Root}
		granted.Writable = append(granted.Writable, models)
		return granted, nil
	}
	g := scopeBuilder{r, granted, run}
	if workflow.TraitsOf(task.Spec.GetOperator()).Exports {
		g.allowExport(settings["name"])
	}
	if task.Spec.GetPrecedents() != nil {
		g.allowChain(settings["from"])
	}
	operator := workflow.OperatorNamed(task.Spec.GetOperator())
	if operator == nil {
		return granted, nil
	}
	for _, setting := range operator.Settings.Settings {
		if value := settings[setting.Name]; value != nil && setting.Type.Kind == workflow.Model {
			if err := g.allowModel(ctx, value); err != nil {
				return nil, err
			}
		}
	}
	if err := g.allowCheckpoint(ctx, task.Spec.GetInheritedBest().GetManifest(), granted.Team); err != nil {
		return nil, err
	}
	if err := g.allowParent(ctx, task); err != nil {
		return nil, err
	}
	return granted, g.allowCheckpoint(ctx, task.Checkpoint.GetManifest(), granted.Team)
}

// scopeBuilder adds prefixes to the scope of one task.
type scopeBuilder struct {
	Resolver
	scope *weirv1.TaskScope
	run   string
}

// allowParent lets a fork read the initial values of its parent, and the output files that belong to the checkpoint that it
// has inherited.
func (g scopeBuilder) allowParent(ctx context.Context, task stateview.Task) error {
	if training := task.Spec.GetReplay().GetParent().GetTraining(); training != "" { // It is set only for a run of the same team.
		g.scope.Readable = append(g.scope.Readable, modelspec.Prefix(training))
	}
	training := task.Checkpoint.GetTraining()
	owner, _, _ := strings.Cut(training, "/")
	if owner == "" || owner == g.run || !workflow.TraitsOf(task.Spec.GetOperator()).CustomLoop {
		return nil
	}
	team, err := g.TeamOfRun(ctx, owner)
	if team == g.scope.Team {
		g.scope.Readable = append(g.scope.Readable, loopfiles.Prefix(training))
	}
	return err
}

// allowExport lets a task write the directory of a model whose name is free or belongs to its team.
func (g scopeBuilder) allowExport(setting json.RawMessage) {
	var name string
	if json.Unmarshal(setting, &name) != nil || name == "" {
		return
	}
	if owner := g.ownerOfModel(name); owner == "" || owner == g.scope.Team {
		g.scope.Writable = append(g.scope.Writable, models+name+"/")
	}
}

// allowChain lets the workers of a warm start read the other versions of its base model, if that belongs to their team.
func (g scopeBuilder) allowChain(from json.RawMessage) {
	var base reference
	_ = json.Unmarshal(from, &base) // A value that is not a model grants no access.
	if name := access.ModelOfPrefix(base.Prefix); name != "" && g.ownerOfModel(name) == g.scope.Team {
		g.scope.Readable = append(g.scope.Readable, models+name+"/")
	}
}

// reference is the part of a model value, or of a model's description, that points into the store.
type reference struct {
	Checkpoint string `json:"checkpoint"`
	Source     string `json:"source"`
	Prefix     string `json:"prefix"`
	Object     string `json:"$object"`
	Digest     string `json:"digest"`
	// Base and Original are the model values in the fields of model.Trained with these names.
	Base     json.RawMessage `json:"base"`
	Original json.RawMessage `json:"original"`
	// Files is set in the description of an imported model.
	Files map[string]cas.File `json:"files"`
}

// decodeModel returns the references of a model value, which may be stored as an object.
func (g scopeBuilder) decodeModel(ctx context.Context, value json.RawMessage) (ref reference, err error) {
	_ = json.Unmarshal(value, &ref) // A value that is not a model grants no access.
	if cas.CheckDigest(ref.Object) == nil {
		content, err := cas.New(scope.New(g.Blobs, g.scope)).Get(ctx, ref.Object, maxModelBytes)
		if err != nil {
			return reference{}, ignorePermanent(err)
		}
		_ = json.Unmarshal(content, &ref) // as above
	}
	return ref, nil
}

// allowModel lets a task read the checkpoints and the exported files of a model value, as far as the task's team has
// access to them.
func (g scopeBuilder) allowModel(ctx context.Context, value json.RawMessage) error {
	ref, err := g.decodeModel(ctx, value)
	if err != nil {
		return err
	}
	original, err := g.decodeModel(ctx, ref.Original)
	if err != nil {
		return err
	}
	for _, manifest := range []string{ref.Checkpoint, ref.Source, original.Checkpoint} {
		if err := g.allowCheckpoint(ctx, manifest, g.scope.Team); err != nil {
			return err
		}
	}
	if err := g.allowBaseRecords(ctx, ref); err != nil {
		return err
	}
	var usable bool
	g.View(func(m *state.Machine) { usable = m.RunMayUseModel(g.run, access.ModelOfPrefix(ref.Prefix)) })
	if !usable {
		return nil
	}
	return g.allowVersion(ctx, ref.Prefix)
}

// allowBaseRecords lets a task read the fingerprints and the ledger of the registered model that a warm start has continued, if that
// model belongs to the task's team.
func (g scopeBuilder) allowBaseRecords(ctx context.Context, ref reference) (err error) {
	for i := 0; i < maxWarmStarts && ref.Base != nil; i++ {
		if ref, err = g.decodeModel(ctx, ref.Base); err != nil {
			return err
		}
		if blob.CheckKey(ref.Prefix) == nil && g.ownerOfVersion(ref.Prefix) == g.scope.Team {
			g.scope.Readable = append(g.scope.Readable, ref.Prefix+private.Fingerprints, ref.Prefix+private.Ledger)
		}
	}
	return nil
}

// ownerOfVersion returns the team of the model that an exported version belongs to, or "".
func (g scopeBuilder) ownerOfVersion(prefix string) string {
	return g.ownerOfModel(access.ModelOfPrefix(prefix))
}

func (g scopeBuilder) ownerOfModel(name string) (team string) {
	g.View(func(m *state.Machine) { team = m.Owner(access.Object{Kind: access.KindModel, Name: name}, nil).Team })
	return team
}

// allowVersion lets a task read an exported version that its team may use.
func (g scopeBuilder) allowVersion(ctx context.Context, prefix string) error {
	if blob.CheckKey(path.Join(prefix, model.DescriptionFile)) != nil {
		return nil
	}
	owner := g.ownerOfVersion(prefix)
	g.scope.Readable = append(g.scope.Readable, prefix+"/")
	if owner == g.scope.Team { // Sharing a model does not share its team's data.
		g.scope.Readable = append(g.scope.Readable, private.Keys(prefix)...)
	}
	// A warm start reads the optimizer state from the checkpoint that the model was exported from.
	description, err := g.Blobs.Get(ctx, path.Join(prefix, model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return ignorePermanent(err)
	}
	for _, dir := range rowfile.BaseDirs(prefix, description) { // They are versions of the same model.
		g.scope.Readable = append(g.scope.Readable, dir+"/")
	}
	if base := model.BaseOf(description); base.Digest != "" && owner != g.scope.Team {
		g.scope.Shared = append(g.scope.Shared, &weirv1.SharedObjects{Team: owner, Digests: []string{base.Digest}})
	}
	var source reference
	_ = json.Unmarshal(description, &source) // as above
	if len(source.Files) > 0 && owner != g.scope.Team {
		shared := &weirv1.SharedObjects{Team: owner}
		for _, name := range slices.Sorted(maps.Keys(source.Files)) {
			shared.Digests = append(shared.Digests, source.Files[name].Digest)
		}
		g.scope.Shared = append(g.scope.Shared, shared)
	}
	manifests := []string{source.Checkpoint}
	g.View(func(m *state.Machine) {
		for _, version := range m.ModelVersions(access.ModelOfPrefix(prefix)) {
			if version.Prefix == prefix && !slices.Contains(manifests, version.Checkpoint) {
				manifests = append(manifests, version.Checkpoint)
			}
		}
	})
	for _, manifest := range manifests {
		if err := g.allowCheckpoint(ctx, manifest, g.scope.Team, owner); err != nil {
			return err
		}
	}
	return nil
}

// allowCheckpoint lets a task read a checkpoint if its run belongs to one of the teams.
func (g scopeBuilder) allowCheckpoint(ctx context.Context, manifest string, teams ...string) error {
	parts := strings.Split(manifest, "/") // checkpoints/RUN/STEP/FILE
	if len(parts) != 4 || parts[0]+"/" != checkpointsPrefix || parts[1] == g.run || blob.CheckKey(manifest) != nil {
		return nil
	}
	team, err := g.TeamOfRun(ctx, parts[1])
	if team == "" || !slices.Contains(teams, team) {
		return err
	}
	g.scope.Readable = append(g.scope.Readable, manifest, path.Dir(manifest)+"/chunks/")
	if team == g.scope.Team {
		g.scope.Readable = append(g.scope.Readable, tablestore.TeamPrefix(team))
		return nil
	}
	return g.allowTables(ctx, manifest, team)
}

// allowTables lets a task read those table directories of another team that one of its checkpoints refers to.
func (g scopeBuilder) allowTables(ctx context.Context, manifest, team string) error {
	keys, err := checkpoint.ChunkKeys(ctx, g.Blobs, manifest)
	if errors.Is(err, checkpoint.ErrDamaged) || errors.Is(err, checkpoint.ErrNewer) {
		return nil // The task reports it.
	}
	for _, key := range keys {
		if dir, ok := tablestore.DirOfKey(key); ok && dir.Team() == team && !slices.Contains(g.scope.Readable, dir.Prefix()) {
			g.scope.Readable = append(g.scope.Readable, dir.Prefix())
		}
	}
	return ignorePermanent(err)
}

// ignorePermanent drops the errors that the task will encounter and report itself.
func ignorePermanent(err error) error {
	if cas.IsPermanent(err) {
		return nil
	}
	return err
}
