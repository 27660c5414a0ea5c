package drill

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/humanize"
)

// A drill of a command tests the user's script, not Weir: whether it resumes, and ends with the outputs of an
// undisturbed run. Weir cannot see a script's training steps, so the version of a fault counts checkpoints (DR4).

// CommandRun records one run of a command.
type CommandRun struct {
	Number    uint64
	Processes int
	UsesGPUs  bool
	// Outputs holds the outputs to compare; a file output is represented by its digest. Failure is set if the step
	// failed.
	Outputs map[string]string
	Failure string
	// Checkpoints holds the commit times of its checkpoints, and Hits the faults that fired, in chronological order.
	Checkpoints []time.Time
	Hits        []Hit
	Duration    time.Duration
}

// Digest identifies the outputs of a run. It is empty if the run failed.
func (r CommandRun) Digest() string {
	if r.Failure != "" {
		return ""
	}
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q", r.Outputs))) // Maps are printed in key order.
}

// differences lists the outputs of r that differ from the outputs of other, or returns "".
func (r CommandRun) differences(other CommandRun) string {
	all := make(map[string]string)
	maps.Copy(all, r.Outputs)
	maps.Copy(all, other.Outputs)
	var found []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if got, want := r.Outputs[name], other.Outputs[name]; got != want {
			found = append(found, fmt.Sprintf("%s is %.40s instead of %.40s", name, cmp.Or(got, "missing"), cmp.Or(want, "missing")))
		}
	}
	return strings.Join(found, ", ")
}

// CommandFault is a fault for a command. Its version selects a checkpoint, and the fault is due once Delay has passed
// since that checkpoint.
type CommandFault struct {
	Fault
	Delay time.Duration
}

// DrawForCommand returns the faults of a plan in the order of their versions, deterministically for a given seed and
// baseline. skipped lists the impossible faults, each with a reason. In a fault that targets an agent and has Host set,
// Index is a rank.
func (p *Plan) DrawForCommand(seed uint64, baseline CommandRun, ownsCluster bool) (faults []CommandFault, skipped []string) {
	possible := func(f Fault) bool {
		reason := ""
		switch {
		case f.Kind == fault.GPUError && (f.Role != fault.Command || !baseline.UsesGPUs):
			reason = noGPUs
		case f.Kind != fault.Kill && f.Kind != fault.Stop && f.Kind != fault.GPUError:
			reason = "a drill of a command supports only the kinds kill, stop and gpu-error"
		case f.Role == fault.Command && f.Index >= baseline.Processes:
			reason = "the command has only " + humanize.Plural(baseline.Processes, "process", "processes")
		case f.Role != fault.Command && f.Point != fault.Heartbeat:
			reason = "a drill of a command supports only command@running, command@saving and agent@heartbeat"
		case f.Role == fault.Agent && !ownsCluster:
			reason = "agents are targeted only on a temporary cluster; add --local"
		case f.Role == fault.Agent && !f.Host && f.Index >= p.Nodes:
			reason = "the cluster has only " + humanize.Amount(p.Nodes, "node")
		}
		if note := fmt.Sprintf("%s %s@%s: %s", f.Kind, f.Role, f.Point, reason); reason != "" && !slices.Contains(skipped, note) {
			skipped = append(skipped, note)
		}
		return reason == ""
	}
	for _, f := range p.Faults {
		if possible(f) {
			faults = append(faults, CommandFault{Fault: f})
		}
	}
	random := rand.New(rand.NewPCG(seed, 0))
	draw := func(f Fault) {
		// A run must have time to recover, so no faults are planned for its last third.
		count := len(baseline.Checkpoints)
		f.Version, f.For, f.Host = 1+random.Uint64N(uint64(max(count*2/3, 1))), p.drawDuration(f.Kind, random), f.Role == fault.Agent
		if f.Point == fault.Saving { // Only rank 0 is certain to share a node with a process that saves.
			faults = append(faults, CommandFault{Fault: f})
			return
		}
		f.Index = random.IntN(baseline.Processes)
		interval := baseline.Checkpoints[count-1].Sub(baseline.Checkpoints[0]) / time.Duration(count)
		faults = append(faults, CommandFault{f, time.Duration(random.Float64() * float64(interval))})
	}
	targets := func(role fault.Role, kinds ...fault.Kind) (found []Fault) {
		points := map[fault.Role][]fault.Point{
			fault.Command: {fault.Running, fault.Saving}, fault.Agent: {fault.Heartbeat}, fault.Coordinator: {fault.EntryApplied},
		}
		if role == fault.Server || role == fault.Worker { // the default roles
			role = fault.Command
		}
		for _, kind := range kinds {
			for _, point := range points[role] {
				f := Fault{Role: role, Fault: fault.Fault{Kind: kind, Point: point}}
				if (len(p.Random.Points) == 0 || slices.Contains(p.Random.Points, point)) && possible(f) {
					found = append(found, f)
				}
			}
		}
		return found
	}
	if p.Each != "" {
		for _, f := range append(targets(fault.Command, p.Each), targets(fault.Agent, p.Each)...) {
			draw(f)
		}
	}
	var byRole [][]Fault
	roles := p.Random.Roles
	if roles == nil {
		roles = []fault.Role{fault.Command}
	}
	for _, role := range roles {
		if found := targets(role, p.Random.Kinds...); len(found) > 0 {
			byRole = append(byRole, found)
		}
	}
	for i := 0; i < p.Random.Faults && len(byRole) > 0; i++ {
		draw(pick(random, pick(random, byRole)))
	}
	slices.SortStableFunc(faults, func(a, b CommandFault) int { return cmp.Compare(a.Version, b.Version) })
	return faults, skipped
}

// JudgeBaseline examines a command's undisturbed run and returns why the command cannot pass a drill, or "" if it finds
// no reason.
func JudgeBaseline(baseline CommandRun) string {
	switch {
	case len(baseline.Checkpoints) == 0:
		return "the command stored no checkpoint, so every fault restarts it from the beginning; set 'checkpoints: shared', " +
			"save to $WEIR_CHECKPOINTS regularly, and call weir.checkpoint().commit(step) after each save"
	case len(baseline.Outputs) == 0:
		return "the command has no outputs, so a changed result would go unnoticed; list the final weights under 'files', or pass their digest to weir.output"
	}
	return ""
}

// JudgeCommand returns advice on how to fix a command, or "" if the run with faults matches the baseline. If the two runs
// differ, it calls repeat for a second undisturbed run, which shows whether the faults are the cause.
func JudgeCommand(run, baseline CommandRun, repeat func() (CommandRun, error)) (string, error) {
	if run.Failure != "" {
		return fmt.Sprintf("the command did not recover: %s; see 'weir run logs %d', and check that the script loads its last complete checkpoint, "+
			"with 'checkpoints: shared' and weir.checkpoint().commit(step)", run.Failure, run.Number), nil
	}
	changed := run.differences(baseline)
	if changed == "" {
		return "", nil
	}
	second, err := repeat()
	switch {
	case err != nil:
		return "", err
	case second.Failure != "":
		return "the command fails even without faults: " + second.Failure, nil
	case second.differences(baseline) != "":
		return fmt.Sprintf("the command is nondeterministic without any fault: in a second undisturbed run, %s; seed all random number generators, "+
			"call torch.use_deterministic_algorithms(True), and list outputs such as timings under 'ignore_outputs' in the plan",
			second.differences(baseline)), nil
	}
	advice := "save and restore all state: the optimizer, the scheduler, the position in the data, and the random state of every rank"
	if run.Processes > 2 { // Summation order matters only with more than two terms.
		advice += "; if the script uses DistributedDataParallel, also call weir.ordered(ddp), because a restart changes the order in which gradients are summed"
	}
	return fmt.Sprintf("faults change the result: %s; %s", changed, advice), nil
}

// AddCommandRun records a run of a command with the result of JudgeCommand. A recovery ends with the next checkpoint.
func (r *Result) AddCommandRun(run CommandRun, violation string) {
	var v Verdict
	if violation != "" {
		v.Violations = []string{violation}
	}
	for _, hit := range run.Hits {
		recovery := Recovery{Hit: hit}
		if i := slices.IndexFunc(run.Checkpoints, hit.endTime().Add(lateCommit).Before); i >= 0 {
			recovery.Known, recovery.Took = true, run.Checkpoints[i].Sub(hit.At)
		}
		v.Recoveries = append(v.Recoveries, recovery)
		if hit.Fault.Kind.IsFatal() {
			v.Rollbacks++
		}
	}
	r.Observed = append(r.Observed, Observation{Digest: run.Digest(), Failure: run.Failure, Deterministic: true, Hits: run.Hits})
	r.Verdicts = append(r.Verdicts, v)
}

// lateCommit is the time after a fault during which a previously saved checkpoint may still be committed.
const lateCommit = 500 * time.Millisecond

// writeCommand is Write for a drill of a command.
func (r *Result) writeCommand(out io.Writer) error {
	report := r.Report()
	if report.Faults > 0 {
		table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "FAULT\tNEXT CHECKPOINT AFTER")
		for _, v := range r.Verdicts {
			for _, recovery := range v.Recoveries {
				took := "-"
				if recovery.Known {
					took = formatRounded(recovery.Took)
				}
				fmt.Fprintf(table, "%s\t%s\n", recovery.Hit.Fault, took)
			}
		}
		if err := table.Flush(); err != nil {
			return err
		}
		fmt.Fprintf(out, "\n%s in %s\n", humanize.Amount(report.Faults, "fault"), humanize.Amount(len(r.Observed), "run"))
		if report.Digest == report.CleanDigest {
			fmt.Fprintln(out, "the outputs are bit-for-bit identical to those without faults")
		}
	}
	if len(report.Skipped) > 0 {
		fmt.Fprintf(out, "\nskipped:\n  %s\n", strings.Join(report.Skipped, "\n  "))
	}
	if report.Faults > 0 {
		fmt.Fprint(out, commandTerms)
	}
	return nil
}
