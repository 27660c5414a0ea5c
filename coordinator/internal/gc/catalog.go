package gc

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"
	"unique"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/labeling"
	"github.com/weir-ml/weir/serve/feedback"
	"github.com/weir-ml/weir/state/access"
	"google.golang.org/protobuf/proto"
)

// releasedTTL is how long a tombstone shortens the grace period of the objects that it lists. The general rule covers
// any that are left by then.
const releasedTTL = 30 * 24 * time.Hour

// catalog is what the cluster retained when a pass began.
type catalog struct {
	runs     map[string]run // by id
	byNumber map[uint64]run
	// lastRun is the highest run number that has been assigned.
	lastRun uint64
	// firstRun is when the oldest known run was submitted. Older keys may belong to an earlier cluster that has yet to be
	// restored from this store.
	firstRun time.Time
	// models maps each model's directory to its team, and deployments maps each deployment's name to its team.
	models, deployments map[string]string
	labels              map[string]string // by labeling.Dir
	feedback            map[string]string // by feedback.Dir
	// encoded is the serialized state, which is searched for references in any field.
	encoded []byte
	// archiveErr is why a part of the archive could not be read.
	archiveErr error
	sizes      *runSizes
}

// run is a retained or removed run.
type run struct {
	number uint64
	team   unique.Handle[string]
	status runStatus
	// expired is set for an archived run once the leader has deleted its logs and any checkpoints that no model needed.
	expired bool
}

type runStatus uint8

const (
	unknown runStatus = iota
	retained
	purging // removed, and the leader has yet to delete its files
	purged
)

// readCatalog builds the catalog, and adds the references of all retained data to g.
func readCatalog(ctx context.Context, cluster Cluster, s *weirv1.ClusterState, g *graph, now time.Time) (*catalog, error) {
	c := &catalog{
		runs: make(map[string]run), byNumber: make(map[uint64]run), lastRun: s.LastRunNumber, firstRun: now,
		models: make(map[string]string), deployments: make(map[string]string), feedback: make(map[string]string),
		labels: make(map[string]string), sizes: newRunSizes(),
	}
	if err := c.addState(s, g); err != nil {
		return nil, err
	}
	spared := make(map[string]bool)
	for _, id := range s.Archive.GetSpared() {
		spared[id] = true
	}
	// The newest record of a run wins.
	c.archiveErr = cluster.ScanArchive(ctx, s.Archive, func(batch *weirv1.RunBatch) error {
		for _, removed := range batch.Removed {
			c.add(removed.Id, removed.Number, "", purged)
			if now.Sub(removed.RemovedAt.AsTime()) < releasedTTL {
				g.addRoots(removed.Objects, label{strength: released})
			}
		}
		for _, record := range batch.Records {
			r := record.GetRun()
			if !c.addRun(r) {
				continue
			}
			l := label{access.TeamName(r.GetTeam()), live}
			if r.GetEndedAt().AsTime().Before(s.Archive.GetSweptUntil().AsTime()) && !spared[r.GetId()] {
				l.strength = expired
				entry := c.runs[r.GetId()]
				entry.expired = true
				c.runs[r.GetId()] = entry
			}
			if err := c.addReferences(g, r.GetNumber(), record, l); err != nil {
				return err
			}
		}
		return nil
	})
	return c, ctx.Err()
}

func (c *catalog) addState(s *weirv1.ClusterState, g *graph) (err error) {
	if c.encoded, err = proto.Marshal(s); err != nil {
		return err
	}
	g.addText(c.encoded, label{strength: live})
	// Everything is now protected. The rest only attributes objects to teams.
	addOwned := func(message proto.Message, team string) {
		err = cmp.Or(err, g.addMessage(message, label{access.TeamName(team), live}))
	}
	for _, r := range s.Runs {
		c.addRun(r)
		err = cmp.Or(err, c.addReferences(g, r.Number, r, label{access.TeamName(r.Team), live}))
	}
	for _, removed := range s.Store.GetRemoved() {
		c.add(removed.Id, removed.Number, "", purging)
	}
	teams := make(map[[2]string]string)
	for _, base := range s.Bases {
		teams[[2]string{base.Kind, base.Name}] = base.Team
	}
	for _, version := range s.Models {
		team := teams[[2]string{access.KindModel, version.Model}]
		c.models[version.Prefix] = access.TeamName(team)
		addOwned(version, team)
	}
	for _, version := range s.Versions {
		addOwned(version, teams[[2]string{version.Kind, version.Name}])
	}
	for _, schedule := range s.Schedules {
		addOwned(schedule, schedule.Team)
	}
	for _, d := range slices.Concat(s.PreviousDeployments, s.Deployments) {
		c.deployments[d.Name], c.feedback[feedback.Dir(feedback.DeploymentID(d.Name))] = access.TeamName(d.Team), access.TeamName(d.Team)
		if d.Trial != nil {
			c.feedback[feedback.Dir(d.Trial.Id)] = access.TeamName(d.Team)
		}
		if d.Settings.GetLabeled() {
			c.labels[labeling.Dir(d)] = access.TeamName(d.Team)
		}
	}
	return err
}

// addReferences finds the objects that a run's record references. It adds them to g and counts them toward the size of
// the run.
func (c *catalog) addReferences(g *graph, number uint64, record proto.Message, l label) error {
	text, err := proto.Marshal(record)
	g.addText(text, l)
	c.sizes.add(number, l, text)
	return err
}

func (c *catalog) addRun(r *weirv1.Run) (added bool) {
	if submittedAt := r.GetSubmittedAt(); submittedAt != nil && submittedAt.AsTime().Before(c.firstRun) {
		c.firstRun = submittedAt.AsTime()
	}
	return c.add(r.GetId(), r.GetNumber(), access.TeamName(r.GetTeam()), retained)
}

func (c *catalog) add(id string, number uint64, team string, status runStatus) (added bool) {
	if c.runs[id].status != unknown {
		return false
	}
	r := run{number: number, team: unique.Make(team), status: status}
	c.runs[id] = r
	if c.byNumber[number].status == unknown {
		c.byNumber[number] = r
	}
	return true
}

// mentions reports whether any field of the state contains a string.
func (c *catalog) mentions(text string) bool { return bytes.Contains(c.encoded, []byte(text)) }
