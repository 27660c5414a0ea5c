package gc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/checkpoint/tablestore"
	"github.com/weir-ml/weir/coordinator/internal/labeling"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/internal/series/usage"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/private"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/state/access"
)

// unit is a key, or a directory whose keys are kept or deleted together.
type unit struct {
	// name is the key, or the directory with a final slash.
	name string
	// team is the team that is charged for the unit, or empty. run is the number of the unit's run, if it belongs to a run.
	team string
	run  uint64
	// The unit is garbage if all of its keys were last written between writtenAfter and writtenBefore. A zero
	// writtenBefore keeps it.
	writtenAfter, writtenBefore time.Time
	// keepIfMentioned keeps the unit if the state contains this string. The search is slow, so it comes last.
	keepIfMentioned string
	// tables is set for a table directory, whose keys are deleted one by one.
	tables tablestore.Dir
	// bases has the directories of the versions whose row files a model shares.
	bases []string
	// isBlocks marks a file of the block cache, which collectBlocks settles.
	isBlocks bool

	objects, bytes uint64
	oldest, newest time.Time
}

// add counts a key.
func (u *unit) add(o blob.Object) {
	if u.objects == 0 || o.Modified.Before(u.oldest) {
		u.oldest = o.Modified
	}
	if o.Modified.After(u.newest) {
		u.newest = o.Modified
	}
	u.objects++
	u.bytes += uint64(o.Bytes)
}

// unitOf has the rule for every prefix that Weir writes. docs/operations/storage.md has the same table.
func (p *pass) unitOf(key string, mlflowTeams map[string]string) unit {
	parts := strings.Split(key, "/")
	dir := func(segments int) string { return strings.Join(parts[:segments], "/") + "/" }
	switch kind, depth := parts[0], len(parts); {
	case kind == "logs" && depth > 3 && parts[1] == "deployment": // A serving process may never end, so each chunk expires.
		return unit{name: key, team: p.catalog.deployments[parts[2]], writtenBefore: p.cutoff}
	case kind == "logs" && depth > 3 && parts[1] == "pool":
		return unit{name: key, writtenBefore: p.cutoff}
	case kind == "trials" && depth > 2: // The leader deletes them.
		return unit{name: dir(2), team: p.catalog.feedback[dir(2)]}
	case kind == "checkpoints" && depth > 2 && p.isUnneeded != nil && p.isUnneeded(parts[1]): // Its model was removed.
		u := p.unitOfRun(dir(2), p.catalog.runs[parts[1]], parts[1])
		u.writtenBefore, u.keepIfMentioned = p.cutoff, dir(2)
		return u
	case isRunPrefix(kind) && depth > 2 && (p.catalog.runs[parts[1]].status != unknown || isRunID(parts[1])):
		return p.unitOfRun(dir(2), p.catalog.runs[parts[1]], parts[1])
	case kind+"/" == tablestore.Root && depth > 4:
		tables, _ := tablestore.DirOfKey(key)
		u := unit{name: tables.Prefix(), team: tables.Team(), tables: tables}
		if r := p.catalog.runs[parts[2]]; r.status == retained {
			u.run = r.number
		}
		return u
	case kind == "artifacts" && depth > 2: // A logged model or a trace, which outlives its run.
		return unit{name: dir(2), team: mlflowTeams[parts[1]]}
	case kind == "trainings" && depth > 2:
		if number, err := strconv.ParseUint(parts[1], 10, 64); err == nil && number <= p.catalog.lastRun {
			return p.unitOfRun(dir(2), p.catalog.byNumber[number], dir(2))
		}
	case kind == "models" && depth > 3:
		return p.unitOfModel(dir(3), strings.TrimSuffix(dir(3), "/"))
	case kind == "models" && depth == 3:
		if prefix, ok := private.ModelOf(key); ok {
			return p.unitOfModel(key, prefix)
		}
	case kind == "requests" && depth > 2:
		return unit{name: key, team: p.catalog.deployments[parts[1]], writtenBefore: p.cutoff}
	case kind == "labels" && depth > 3: // The join of a deployment deletes its own journal and commits.
		team := p.catalog.labels[dir(2)]
		if team != "" && parts[2]+"/" != labeling.IndexDir {
			return unit{name: key, team: team}
		}
		return unit{name: key, team: team, writtenBefore: p.cutoff}
	case kind+"/" == usage.HistoryPrefix: // Only the history of a node that is gone becomes this old.
		return unit{name: key, writtenBefore: p.cutoff.Add(-usage.Retention)}
	case kind+"/" == scope.Decoded && depth > 3: // A reader touches one key of the directory.
		return unit{name: dir(3), team: parts[1], isBlocks: true}
	case IsCache(key), kind+"/" == cas.SuspectPrefix:
		return unit{name: key, writtenBefore: p.cutoff}
	case kind == "check", strings.HasPrefix(key, "cluster/checks/"): // Left by a probe that was interrupted.
		return unit{name: key, writtenBefore: p.cutoff}
	}
	// objects/ is swept by collectObjects. audit/, raft/, traffic/, engine/, letters/ and cluster/ are cleaned up by the
	// code that writes them. runs/, removed/, mlflow/, holders/ and dismissals/ are permanent records.
	return unit{name: key}
}

// IsCache reports whether the loss of an object only repeats some work.
func IsCache(key string) bool {
	return strings.HasPrefix(key, "results/") || strings.HasPrefix(key, "profiles/") || strings.HasPrefix(key, cas.DigestsPrefix) ||
		strings.HasPrefix(key, scope.Decoded)
}

// unitOfModel returns a unit that is kept as long as the model version with the given prefix.
func (p *pass) unitOfModel(name, prefix string) unit {
	if team := p.catalog.models[prefix]; team != "" {
		return unit{name: name, team: team}
	}
	// The version was removed, or its export failed.
	return unit{name: name, writtenBefore: p.cutoff, keepIfMentioned: prefix}
}

// unitOfRun returns the unit for a directory of a run. reference is how the state would name it.
func (p *pass) unitOfRun(name string, r run, reference string) unit {
	switch r.status {
	case retained: // The leader deletes its logs and checkpoints when they expire.
		return unit{name: name, team: r.team.Value(), run: r.number}
	case purging:
		return unit{name: name}
	case purged: // Written by a node that was cut off while the run was removed.
		return unit{name: name, writtenBefore: p.removedCutoff, keepIfMentioned: reference}
	}
	// The run was lost in a restore.
	return unit{name: name, writtenAfter: p.catalog.firstRun, writtenBefore: p.cutoff, keepIfMentioned: reference}
}

// isRunID reports whether a segment of a key is a ULID.
func isRunID(segment string) bool {
	return len(segment) == 26 && strings.Trim(segment, "0123456789ABCDEFGHJKMNPQRSTVWXYZ") == ""
}

// walkKeys measures every key, applies the rules, and finds the references to objects that are not in the state.
func (p *pass) walkKeys(ctx context.Context) error {
	mlflowTeams, err := p.readMLflowTeams(ctx)
	if err != nil {
		return err
	}
	var current unit
	if err := blob.Walk(ctx, p.store, "", func(o blob.Object) error {
		p.tally.addKey(o)
		if !strings.HasSuffix(current.name, "/") || !strings.HasPrefix(o.Key, current.name) {
			if err := p.finish(ctx, current); err != nil {
				return err
			}
			current = p.unitOf(o.Key, mlflowTeams)
		}
		current.add(o)
		return p.addReferences(ctx, o, &current)
	}); err != nil {
		return err
	}
	if err := p.finish(ctx, current); err != nil {
		return err
	}
	if err := p.finishModels(ctx); err != nil {
		return err
	}
	return p.flush(ctx)
}

// readMLflowTeams returns the teams of MLflow's logged models and traces, by id. They follow from the keys
// mlflow/[teams/TEAM/]KIND/ID/NUMBER.
func (p *pass) readMLflowTeams(ctx context.Context) (map[string]string, error) {
	teams := make(map[string]string)
	return teams, blob.Walk(ctx, p.store, "mlflow/", func(o blob.Object) error {
		parts, team := strings.Split(o.Key, "/")[1:], ""
		if len(parts) == 5 && parts[0] == "teams" {
			parts, team = parts[2:], parts[1]
		}
		if len(parts) == 3 && (parts[0] == "models" || parts[0] == "traces") {
			teams[strings.Clone(parts[1])] = access.TeamName(strings.Clone(team))
		}
		return nil
	})
}

// addReferences adds the objects that a key references to the graph.
func (p *pass) addReferences(ctx context.Context, o blob.Object, u *unit) error {
	kind, _, _ := strings.Cut(o.Key, "/")
	switch name := path.Base(o.Key); {
	case kind == "artifacts": // The key has the digest.
		p.graph.addRoots(cas.Mentions([]byte(name)), label{u.team, live})
		p.catalog.sizes.add(u.run, label{u.team, live}, []byte(name))
	case kind == "labels": // The key of an index entry has the digest.
		p.graph.addRoots(cas.Mentions([]byte(name)), label{u.team, live})
	case p.mode == Measure && kind != "models": // The objects of a job are charged through its run.
	case (kind == "trainings" || kind == "models") && name == model.DescriptionFile,
		kind == "checkpoints" && name == "layout.json":
		// These name the graph and the code of a program's model, and the files of an imported one.
		content, err := blob.Salvage(p.store.Get(ctx, o.Key, max(o.Bytes, model.MaxDescriptionBytes)))
		if err != nil && !errors.Is(err, blob.ErrNotFound) {
			return err
		}
		p.graph.addText(content, label{u.team, live})
		if kind == "models" {
			u.bases = rowfile.BaseDirs(path.Dir(o.Key), content)
		}
	}
	return nil
}

// isExpired reports whether a unit is garbage, unless a model shares its files.
func (p *pass) isExpired(u unit) bool {
	return p.mode != Measure && u.objects > 0 && u.newest.Before(u.writtenBefore) && !u.oldest.Before(u.writtenAfter) &&
		(u.keepIfMentioned == "" || !p.catalog.mentions(u.keepIfMentioned))
}

// finish settles a unit whose keys have all been visited. It leaves the directories of unregistered models to finishModels.
func (p *pass) finish(ctx context.Context, u unit) error {
	if u.isBlocks {
		p.blocks = append(p.blocks, u)
		return nil
	}
	if u.tables != "" {
		if err := p.collectTables(ctx, &u); err != nil {
			return fmt.Errorf("collect %s: %w", u.name, err)
		}
	}
	isGarbage := p.isExpired(u)
	for _, base := range u.bases {
		if !isGarbage {
			p.bases[base+"/"] = cmp.Or(p.bases[base+"/"], u.team)
		}
	}
	if strings.HasPrefix(u.name, "models/") && u.team == "" {
		p.unregistered = append(p.unregistered, u)
		return nil
	}
	return p.settle(ctx, u, isGarbage)
}

// finishModels settles the directories of unregistered models. One stays while it is the base of a model that stays, and its
// team pays for it.
func (p *pass) finishModels(ctx context.Context) error {
	for _, u := range p.unregistered {
		var isBase bool
		u.team, isBase = p.bases[u.name]
		if err := p.settle(ctx, u, !isBase && p.isExpired(u)); err != nil {
			return err
		}
	}
	return nil
}
