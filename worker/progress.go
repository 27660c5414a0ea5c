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

// tellEvery is the least time between two reports of progress, while the same processes take part.
const tellEvery = 100 * time.Millisecond

// progress tells the coordinators how a training goes. The worker that carries replica 0 speaks for all.
type progress struct {
	session    Session
	objective  *objective
	book       *book
	faults     *fault.Plan
	assignment *weirv1.Assignment

	told    time.Time // when the last report left; zero if the next one is due at once
	since   time.Time // when records began to be counted
	records int
	loss    float64 // mean of the last training step that was not skipped

	earlier map[uint32]uint64 // leaves counted in earlier lineages, by worker index
	counts  map[uint32]uint64 // and in this one

	// Of the last version that was scored; no metric before.
	metric      string
	score, best float64
}

func newProgress(session Session, o *objective, b *book) *progress {
	return &progress{session: session, objective: o, book: b, earlier: make(map[uint32]uint64)}
}

// begin is called for every assignment. The servers count from 0 in a new lineage; what went before was work too.
func (p *progress) begin(a *weirv1.Assignment) {
	if a.GetLineage() != p.assignment.GetLineage() {
		for worker, leaves := range p.counts {
			p.earlier[worker] += leaves
		}
		p.counts = nil
	}
	if p.assignment == nil || !slices.Equal(taskIDs(a), taskIDs(p.assignment)) {
		p.told = time.Time{} // Without news of the next version, the coordinators would take further losses for a crash loop.
	}
	p.assignment = a
	p.book.follow(a, time.Now())
}

// taskIDs returns the processes of an assignment.
func taskIDs(a *weirv1.Assignment) (ids []string) {
	for _, member := range slices.Concat(a.GetWorkers(), a.GetServers()) {
		ids = append(ids, member.GetTaskId())
	}
	return ids
}

// resume is called when the worker gets other replicas. It may not have spoken for long.
func (p *progress) resume() { p.since, p.records = time.Now(), 0 }

// judged notes the score of a version, and how long it took to find out.
func (p *progress) judged(metric string, score, best float64, took time.Duration) {
	p.metric, p.score, p.best = metric, score, best
	p.book.work(took)
}

// step notes a new version and reports it if the last report is old enough or the version is the last one.
func (p *progress) step(client *paramserver.Client, version uint64, s paramserver.Summary) error {
	p.book.publish(version, time.Now())
	p.records += p.objective.records(version - 1)
	if s.Records > 0 {
		p.loss = s.Loss / float64(s.Records)
	}
	elapsed := time.Since(p.since)
	if time.Since(p.told) < tellEvery && version < p.objective.versions() {
		return nil
	}
	counts, err := client.Counts()
	if err != nil {
		return err
	}
	p.counts = counts
	total := maps.Clone(p.earlier)
	for worker, leaves := range counts {
		total[worker] += leaves
	}
	p.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_Progress{Progress: &weirv1.Progress{
		Step:              path.Base(p.assignment.GetTraining()),
		Version:           version,
		TotalVersions:     p.objective.versions(),
		Epoch:             uint32(p.objective.plan.Epoch((version-1)*p.objective.perVersion())) + 1,
		Loss:              p.loss,
		ExamplesPerSecond: float64(p.records) / max(elapsed.Seconds(), 1e-9),
		Contributions:     total,
		Fence:             p.assignment.GetFence(),
		ScoreName:         p.metric,
		Score:             p.score,
		BestScore:         p.best,
		Ledger:            p.book.report(),
	}}})
	p.faults.At(fault.ProgressTold, version)
	p.told = time.Now()
	p.since, p.records = p.told, 0
	return nil
}
