package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/host/exitcode"
)

// ClicksJob configures Clicks.
type ClicksJob struct {
	// Records is the size of the first round, at least 1,000, and Days is its number of files.
	Records, Days int
	Seed          uint64
	// Order is "file" or "shuffled".
	Order string
	// Until is the last step of the workflow.
	Until string
	// Holdout is the fraction of the records that forms the test set. With 0, the test set is a separate file.
	Holdout float64
	// TestRecords is the size of that file. The default is a seventh of Records, and at most 100,000.
	TestRecords int
	// NextDay is the size of the second round, as a fraction of Records.
	NextDay float64
	// Downsample is the share of the records without a click that training uses, or 1 for all.
	Downsample float64
	// Compare adds a step that compares the next day's model with the first.
	Compare bool
	// Latency, if it is not negative, makes the blob store a bucket that delays each request so long.
	Latency time.Duration
	Nodes   int
	// ServerMemory is a size such as "3GiB", or "auto" for a train step without resources.
	ServerMemory string
	// Separate selects two workers and two parameter servers, instead of Weir's default layout.
	Separate bool
	// Peers has the names of the peers to run. "none" is ignored.
	Peers []string

	// isLogistic replaces DeepFM with logistic regression.
	isLogistic bool
	// ignoresBaseline deploys a model that has too few records to beat a constant. Releases up to 1.3.0 lack the setting.
	ignoresBaseline bool
}

// Cost is what one side needed for a phase of Clicks.
type Cost struct {
	Seconds float64 `json:"seconds"`
	// CPUSeconds covers all processes. A few tenths of a second may belong to the next phase.
	CPUSeconds float64 `json:"cpu_seconds"`
	// TaskCPUSeconds is the exact CPU time of the steps' own processes, without daemons, clients and serving processes.
	TaskCPUSeconds float64 `json:"task_cpu_seconds,omitempty"`
	// SerialSeconds is the time in which the cluster used about one core or less.
	SerialSeconds float64 `json:"serial_seconds,omitempty"`
	// StoreLoad is measured only with ClicksJob.Latency.
	StoreLoad
	// StoredBytes were written to the blob store, or to a peer's model files. Later deletions are not subtracted.
	StoredBytes int64 `json:"stored_bytes"`
	// CacheBytes is the size of the nodes' caches, or of a peer's converted files, at the end of the phase.
	CacheBytes int64 `json:"cache_bytes"`
	// LogLoss is set if the phase includes the evaluation, and Digest for the train step of Weir.
	LogLoss float64 `json:"log_loss,omitempty"`
	Digest  string  `json:"digest,omitempty"`
}

// Costs has each side's run of median duration. Reference is nil in a row without a baseline.
type Costs struct {
	Weir      Cost  `json:"weir"`
	Reference *Cost `json:"reference,omitempty"`
}

// Phases of a round that are not steps of the workflow.
const (
	phaseSubmit    = "submit"
	phaseFirstStep = "first-step"
	phaseModel     = "model"
	phaseTotal     = "total"
)

var (
	clickRounds = []string{"first", "next-day"}
	clickSteps  = []string{"split", "train", "evaluate", "compare", "export", "deploy"}
	clickPhases = slices.Concat([]string{phaseSubmit}, clickSteps, []string{phaseFirstStep, phaseModel, phaseTotal})
)

// roundCosts has the costs of one round, by phase.
type roundCosts map[string]Cost

// sum returns the cost of consecutive phases.
func (r roundCosts) sum(phases ...string) (total Cost) {
	for _, phase := range phases {
		c := r[phase]
		total.Seconds += c.Seconds
		total.CPUSeconds += c.CPUSeconds
		total.TaskCPUSeconds += c.TaskCPUSeconds
		total.SerialSeconds += c.SerialSeconds
		total.Requests += c.Requests
		total.RequestSeconds += c.RequestSeconds
		total.BusySeconds += c.BusySeconds
		total.StoredBytes += c.StoredBytes
		total.CacheBytes, total.LogLoss = c.CacheBytes, cmp.Or(c.LogLoss, total.LogLoss)
	}
	return total
}

func (j ClicksJob) validate() error {
	switch {
	case j.Records < 1000:
		return exitcode.Usagef("--records must be at least 1000, got %d", j.Records)
	case j.Days < 1 || j.Days > j.Records:
		return exitcode.Usagef("--days must be between 1 and --records, got %d", j.Days)
	case j.Order != "file" && j.Order != "shuffled":
		return exitcode.Usagef("--order must be file or shuffled, got %q", j.Order)
	case !slices.Contains(clickSteps, j.Until) || j.Until == "compare":
		return exitcode.Usagef("--until must be split, train, evaluate, export or deploy, got %q", j.Until)
	case !(j.Holdout >= 0 && j.Holdout < 1):
		return exitcode.Usagef("--holdout must be at least 0 and less than 1, got %g", j.Holdout)
	case j.TestRecords < 0:
		return exitcode.Usagef("--test-records must not be negative, got %d", j.TestRecords)
	case j.nextRecords() < 1 || !(j.NextDay <= 1):
		return exitcode.Usagef("--next-day must give at least one record, and be at most 1, got %g", j.NextDay)
	case !(j.Downsample > 0 && j.Downsample <= 1):
		return exitcode.Usagef("--downsample must be greater than 0 and at most 1, got %g", j.Downsample)
	case j.Nodes < 1:
		return exitcode.Usagef("--nodes must be at least 1, got %d", j.Nodes)
	}
	for _, name := range j.Peers {
		if _, ok := clickPeers[name]; !ok && name != "none" {
			return exitcode.Usagef("--peers must list fbgemm, vw or none, got %q", name)
		}
	}
	return nil
}

// logistic returns the job with logistic regression. It has one round, and ends with the evaluation at the latest.
func (j ClicksJob) logistic() ClicksJob {
	j.isLogistic = true
	if slices.Contains(j.steps(), "evaluate") {
		j.Until = "evaluate"
	}
	return j
}

// steps returns the steps of the workflow.
func (j ClicksJob) steps() []string {
	steps := slices.Clone(clickSteps[:slices.Index(clickSteps, j.Until)+1])
	return slices.DeleteFunc(steps, func(name string) bool { return name == "compare" && !j.Compare })
}

// nextRecords returns the size of the next day.
func (j ClicksJob) nextRecords() int { return int(j.NextDay * float64(j.Records)) }

// rounds returns the rounds to run. The next day's training needs an exported model for its warm start.
func (j ClicksJob) rounds() []string {
	if j.isLogistic || j.Until == "train" || j.Until == "evaluate" {
		return clickRounds[:1]
	}
	return clickRounds
}

// clicksSide is one system that runs a job.
type clicksSide struct {
	job ClicksJob
	// suffix and description are those of the rows that have this side as their reference.
	suffix, description string
	run                 func(context.Context) ([]roundCosts, error)
	runs                [][]roundCosts
}

// median returns the cost of a phase in the run in which its duration is the median, or nil if the side lacks the phase.
func (s *clicksSide) median(round int, phase string) *Cost {
	var costs []Cost
	for _, run := range s.runs {
		if c, ok := run[round][phase]; ok {
			costs = append(costs, c)
		}
	}
	if costs == nil {
		return nil
	}
	slices.SortFunc(costs, func(a, b Cost) int { return cmp.Compare(a.Seconds, b.Seconds) })
	return &costs[len(costs)/2]
}

// clicksComparison is a job in this release of Weir, and the sides that train the same model.
type clicksComparison struct {
	own        *clicksSide
	references []*clicksSide
	// hasOwnRows is set if rows without a baseline are selected.
	hasOwnRows bool
}

type clicksBench struct {
	*suite
	job  ClicksJob
	dir  string
	logs clickLogs
}

// Clicks measures each step from generated click logs to a served model, and again after one more small day. The
// references are Options.Earlier and the job's peers. Progress, and the reason for skipping a peer, go to messages.
func Clicks(ctx context.Context, o Options, job ClicksJob, messages io.Writer) (rows []Row, err error) {
	if err := job.validate(); err != nil {
		return nil, err
	}
	if runtime.GOOS != "linux" {
		return nil, errors.New("benchmark: it reads CPU time from /proc; run it on Linux")
	}
	b := &clicksBench{suite: newSuite(o), job: job}
	comparisons := b.comparisons(ctx, messages)
	if len(comparisons) == 0 {
		return nil, nil
	}
	if b.dir, err = os.MkdirTemp("", "weir-bench-"); err != nil {
		return nil, err
	}
	defer os.RemoveAll(b.dir)
	if b.logs, err = writeClickLogs(ctx, b.dir, job); err != nil {
		return nil, fmt.Errorf("generate the logs: %w", err)
	}
	fmt.Fprintf(messages, "Generated %d records in %d files, %.1f MB\n", job.Records, job.Days, float64(directorySize(b.daysDir()))/1e6)
	var sides []*clicksSide
	for _, c := range comparisons {
		sides = append(append(sides, c.own), c.references...)
	}
	for range o.runs() {
		for _, side := range sides {
			fmt.Fprintln(messages, "Running", side.description)
			rounds, err := side.run(ctx)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", side.description, err)
			}
			side.runs = append(side.runs, rounds)
		}
	}
	for _, c := range comparisons {
		if c.hasOwnRows {
			b.addRows(c.own, nil)
		}
		for _, side := range c.references {
			b.addRows(c.own, side)
		}
	}
	return b.rows, nil
}

func clicksRow(round, phase, suffix string) string { return "clicks/" + round + "/" + phase + suffix }

// selectsSide reports whether a row of a job with the given suffix is selected.
func (b *clicksBench) selectsSide(job ClicksJob, suffix string) bool {
	return slices.ContainsFunc(job.rounds(), func(round string) bool {
		return slices.ContainsFunc(clickPhases, func(phase string) bool { return b.isSelected(clicksRow(round, phase, suffix)) })
	})
}

// comparisons returns the comparisons that have selected rows.
func (b *clicksBench) comparisons(ctx context.Context, messages io.Writer) (selected []clicksComparison) {
	o := b.options
	for _, job := range []ClicksJob{b.job, b.job.logistic()} {
		own := job
		own.ignoresBaseline = true
		c := clicksComparison{
			own: b.weirSide(own, o.Weir, "Weir "+o.Version), references: b.references(ctx, job, messages),
			hasOwnRows: !job.isLogistic && o.Earlier == nil && b.selectsSide(job, ""),
		}
		if c.hasOwnRows || len(c.references) > 0 {
			selected = append(selected, c)
		}
	}
	return selected
}

// references returns the sides that the selected rows of a job compare with.
func (b *clicksBench) references(ctx context.Context, job ClicksJob, messages io.Writer) (sides []*clicksSide) {
	if earlier := b.options.Earlier; earlier != nil {
		side := b.weirSide(job, earlier.command, earlier.String())
		side.suffix += earlierSuffix
		if b.selectsSide(job, side.suffix) {
			sides = append(sides, side)
		}
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(job.Peers))) {
		peer, ok := clickPeers[name]
		if !ok || peer.isLogistic != job.isLogistic || !b.selectsSide(job, "/"+name) {
			continue
		}
		if job.Holdout > 0 || job.Downsample < 1 {
			fmt.Fprintf(messages, "Skipping rows: %s needs all records and a separate test file; omit --holdout and --downsample\n", peer.name)
		} else if err := checkModules(ctx, peer.modules, peer.packages, "the comparison with "+peer.name+" needs its Python packages"); err != nil {
			fmt.Fprintln(messages, "Skipping rows:", err)
		} else {
			sides = append(sides, b.peerSide(job, name, peer))
		}
	}
	return sides
}

// addRows adds the selected rows of the phases that both sides have. reference may be nil.
func (b *clicksBench) addRows(own, reference *clicksSide) {
	for i, round := range own.job.rounds() {
		records := []int{b.job.Records, b.job.nextRecords()}[i]
		speeds := func(c *Cost) []float64 { // one value per run, because a row reports their number
			speed := 0.0
			if c != nil {
				speed = float64(records) / 1e3 / max(c.Seconds, 1e-3)
			}
			return slices.Repeat([]float64{speed}, b.options.runs())
		}
		for _, phase := range clickPhases {
			ours := own.median(i, phase)
			if ours == nil {
				continue
			}
			row := benchmark{
				name: clicksRow(round, phase, ""), unit: "krecords/s", clock: "wall", referenceName: "no baseline",
				settings: own.job.settings(), costs: &Costs{Weir: *ours},
			}
			if reference != nil {
				row.name, row.referenceName, row.costs.Reference = row.name+reference.suffix, reference.description, reference.median(i, phase)
			}
			if b.isSelected(row.name) && (reference == nil || row.costs.Reference != nil) {
				b.add(row, speeds(ours), speeds(row.costs.Reference))
			}
		}
	}
}
