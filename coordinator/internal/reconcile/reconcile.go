// Package reconcile compares a restored state with the blob store, which may have evidence of what happened later. It
// reapplies revocations, chooses numbers that were never assigned, and lists what is lost. Start with Gather.
// RevokeRetired applies the revocations of a retired timeline in the same way.
//
// It needs neither the cluster secret nor a log archive, so it also serves backups of releases that had no archive.
// The evidence is not authenticated, and is therefore used only to take permissions away and to skip numbers.
package reconcile

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/audit"
	"github.com/weir-ml/weir/coordinator/internal/core/logarchive"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/runs"
)

// Evidence is what the blob store records about the time after a restored state.
type Evidence struct {
	// Problems describes evidence that could not be read, or needs an operator.
	Problems []string

	stateTime      time.Time
	lastRun        uint64            // the number of the last run in the state
	runs           map[uint64]string // workflows of later runs, by number; empty if unknown
	removed        map[uint64]bool   // runs that a user removed later
	highestVersion uint64
	calls          map[string]int // later calls, by action
	revocations    []*weirv1.AuditRecord
}

// Gather reads the audit log, the records of ended runs and the names of training jobs. stateTime is when m was
// current, or zero. A nil store has no evidence.
func Gather(ctx context.Context, store blob.Store, m *state.Machine, stateTime time.Time) (*Evidence, error) {
	e := &Evidence{
		stateTime: stateTime, lastRun: m.LastRunNumber(),
		runs: make(map[uint64]string), removed: make(map[uint64]bool), calls: make(map[string]int),
	}
	if store == nil {
		return e, nil
	}
	// A call whose effect the state lacks is recorded after the state's audit mark.
	problems, err := audit.Scan(ctx, store, m.Directory().AuditMark().GetBatch(), e.addRecord)
	if err != nil {
		return nil, err
	}
	for _, problem := range problems {
		e.Problems = append(e.Problems, problem+"; any revocations in the affected audit records are not applied")
	}
	batches, _ := m.Archive()
	addArchived := func(run *weirv1.Run) { e.addRun(run.GetNumber(), run.GetWorkflow()) }
	if err := runs.ScanAfter(ctx, store, batches, addArchived, func(number uint64) { e.removed[number] = true }); err != nil {
		return nil, err
	}
	if err := logarchive.TrainedRuns(ctx, store, func(number uint64) { e.addRun(number, "") }); err != nil {
		return nil, err
	}
	if e.calls["RotateSecret"] > 0 {
		e.Problems = append(e.Problems, "the cluster secret may have been rotated after the restore point; "+
			"if the cluster starts with the old secret, run 'weir admin rotate-secret' again")
	}
	return e, nil
}

// parseNumber returns 0 for anything that no cluster has assigned.
func parseNumber(text string) uint64 {
	n, err := strconv.ParseUint(text, 10, logarchive.NumberBits)
	if err != nil {
		return 0
	}
	return n
}

// The subjects of audit records, as every release writes them.
var (
	submittedRun = regexp.MustCompile(`(?:^|, )run (\d+)(?: of (.*))?$`)
	addedVersion = regexp.MustCompile(`, version (\d+)$`)
)

func (e *Evidence) addRecord(r *weirv1.AuditRecord) {
	if r.Problem != "" {
		return
	}
	if IsRevocation(r) {
		e.revocations = append(e.revocations, r)
	}
	if r.Action == "SubmitRun" || r.Action == "SubmitJob" {
		if match := submittedRun.FindStringSubmatch(r.Subject); match != nil {
			e.addRun(parseNumber(match[1]), match[2])
		}
		return
	}
	if match := addedVersion.FindStringSubmatch(r.Subject); match != nil && r.Action == "AddVersion" {
		e.highestVersion = max(e.highestVersion, parseNumber(match[1]))
	}
	if r.Time.AsTime().After(e.stateTime) && r.Action != RestoreAction && r.Action != "JoinCluster" {
		e.calls[r.Action]++
	}
}

// RestoreAction is the action of the audit record that a restore writes.
const RestoreAction = "Restore"

func (e *Evidence) addRun(number uint64, workflow string) {
	if number > e.lastRun && e.runs[number] == "" {
		e.runs[number] = workflow
	}
}

// LostRuns lists, in order, the runs that are in the store but not in the state. It omits runs that a user removed.
func (e *Evidence) LostRuns() (lost []string) {
	for _, number := range slices.Sorted(maps.Keys(e.runs)) {
		if e.removed[number] {
			continue
		}
		text := strconv.FormatUint(number, 10)
		if workflow := e.runs[number]; workflow != "" {
			text += " (" + workflow + ")"
		}
		lost = append(lost, text)
	}
	return lost
}

// LaterCalls counts the other changes that the audit log has after the state, by API method.
func (e *Evidence) LaterCalls() (calls []string) {
	for _, action := range slices.Sorted(maps.Keys(e.calls)) {
		calls = append(calls, fmt.Sprintf("%s (%d)", action, e.calls[action]))
	}
	return calls
}

// Floors returns upper bounds on the run and version numbers that may have been assigned.
func (e *Evidence) Floors(m *state.Machine, listing *logarchive.Listing) (run, version uint64) {
	run, version = listing.Reserved("")
	run, version = max(run, m.LogArchive().GetRunLimit()), max(version, m.LogArchive().GetVersionLimit())
	seenRun, seenVersion := e.lastRun, max(m.HighestVersion(), e.highestVersion)
	for number := range e.runs {
		seenRun = max(seenRun, number)
	}
	// Numbers above all reservations come from a release that made no reservations. The last numbers that it assigned may
	// have left no trace, and each lost run may have exported a model, so skip a whole block beyond them.
	if run == 0 || seenRun > run || seenVersion > version {
		return max(run, seenRun+state.RunBlock), max(version, seenVersion+(seenRun-e.lastRun)+state.VersionBlock)
	}
	return run, version
}
