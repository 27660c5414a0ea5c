package worker

import (
	"maps"
	"path"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/paramserver"
)

// progressInterval is the minimum time between progress reports while the job's tasks stay the same.
const progressInterval = 100 * time.Millisecond

// progressReporter reports a job's progress to the coordinator. Only the lead worker sends reports.
type progressReporter struct {
	session    Session
	objective  *objective
	goodput    *goodputRecorder
	faults     *fault.Plan
	assignment *weirv1.Assignment

	lastReport  time.Time // zero if the next report is due immediately
	windowStart time.Time // start of the throughput window
	records     int
	loss        float64 // mean loss of the last training step that was not skipped

	pastCounts map[uint32]uint64 // gradients counted in earlier lineages, by worker index
	counts     map[uint32]uint64 // the same for the current lineage

	// The latest validation result; metric is empty before the first.
	metric      string
	score, best float64
}

func newProgressReporter(session Session, o *objective, goodput *goodputRecorder) *progressReporter {
	return &progressReporter{session: session, objective: o, goodput: goodput, pastCounts: make(map[uint32]uint64)}
}

// observeAssignment is called for every assignment. The servers restart their counts in a new lineage, so the old
// counts are accumulated here.
func (p *progressReporter) observeAssignment(a *weirv1.Assignment) {
	if a.GetLineage() != p.assignment.GetLineage() {
		for worker, leaves := range p.counts {
			p.pastCounts[worker] += leaves
		}
		p.counts = nil
	}
	if p.assignment == nil || !slices.Equal(taskIDs(a), taskIDs(p.assignment)) {
		p.lastReport = time.Time{} // Without prompt progress, the coordinator would treat further failures as a crash loop.
	}
	p.assignment = a
	p.goodput.observeAssignment(a, time.Now())
}

// taskIDs returns the IDs of all tasks of an assignment.
func taskIDs(a *weirv1.Assignment) (ids []string) {
	for _, member := range slices.Concat(a.GetWorkers(), a.GetServers()) {
		ids = append(ids, member.GetTaskId())
	}
	return ids
}

// resetWindow restarts the throughput window when the worker's replicas change, since it may not have been the lead for
// a long time.
func (p *progressReporter) resetWindow() { p.windowStart, p.records = time.Now(), 0 }

// recordScore records the validation score of a version and the time spent on it.
func (p *progressReporter) recordScore(metric string, score, best float64, elapsed time.Duration) {
	p.metric, p.score, p.best = metric, score, best
	p.goodput.recordWork(elapsed)
}

// recordVersion records a new version, and reports it if the last report is old enough or the version is the final one.
func (p *progressReporter) recordVersion(client *paramserver.Client, version uint64, s paramserver.Summary) error {
	p.goodput.recordVersion(version, time.Now())
	p.records += p.objective.records(version - 1)
	if s.Records > 0 {
		p.loss = s.Loss / float64(s.Records)
	}
	total := p.objective.versions()
	if feed := p.objective.feed; feed != nil {
		total = feed.steps()
	}
	if !p.isDue(version >= total) {
		return nil
	}
	report := &weirv1.Progress{Version: version, TotalVersions: total}
	if _, isScript := p.objective.external.(*scriptPool); !isScript { // Only the script knows its epochs.
		report.Epoch = uint32(p.objective.plan.Epoch((version-1)*p.objective.perVersion())) + 1
	}
	return p.send(client, report)
}

func (p *progressReporter) isDue(isLast bool) bool {
	return isLast || time.Since(p.lastReport) >= progressInterval
}

// send completes and sends a report, in which the caller has set the position of the job.
func (p *progressReporter) send(client *paramserver.Client, report *weirv1.Progress) error {
	elapsed := time.Since(p.windowStart)
	counts, err := client.Counts()
	if err != nil {
		return err
	}
	p.counts = counts
	report.Contributions = maps.Clone(p.pastCounts)
	for worker, leaves := range counts {
		report.Contributions[worker] += leaves
	}
	report.Step, report.Fence, report.Ledger = path.Base(p.assignment.GetTraining()), p.assignment.GetFence(), p.goodput.report()
	report.Loss, report.ExamplesPerSecond = p.loss, float64(p.records)/max(elapsed.Seconds(), 1e-9)
	report.ScoreName = p.metric
	report.Score = p.score
	report.BestScore = p.best
	version := report.Version // The session owns the report from here on.
	p.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_Progress{Progress: report}})
	p.faults.At(fault.ProgressTold, version)
	p.lastReport = time.Now()
	p.windowStart, p.records = p.lastReport, 0
	return nil
}
