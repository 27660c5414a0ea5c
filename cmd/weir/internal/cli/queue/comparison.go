package queue

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/schedule/trace"
)

// comparison is what 'weir queue simulate' prints.
type comparison struct {
	Trace       string                 `json:"trace"`
	Format      string                 `json:"format"`
	Jobs        int                    `json:"jobs"`
	LeftOut     map[trace.Omission]int `json:"left_out"`
	Overran     int                    `json:"ended_at_limit"`
	Preemptible int                    `json:"preemptible_jobs"`
	Handover    float64                `json:"handover_seconds"`
	Restart     float64                `json:"restart_seconds"`
	Nodes       int                    `json:"nodes"`
	CPU         float64                `json:"cpu"`
	Memory      uint64                 `json:"memory_bytes"`
	GPUs        int                    `json:"gpus"`
	Results     []policyResult         `json:"results"`
	Warnings    []string               `json:"warnings"`
}

type policyResult struct {
	Policy string `json:"policy"`
	trace.Metrics
}

func newComparison(source string, t *trace.Trace, policies []trace.Policy, metrics []trace.Metrics, costs trace.Costs) *comparison {
	capacity := trace.Capacity(t.Nodes)
	c := &comparison{
		Trace: source, Format: t.Format, Jobs: len(t.Jobs), LeftOut: make(map[trace.Omission]int), Overran: t.Overran,
		Handover: costs.Handover.Seconds(), Restart: costs.Restart.Seconds(), Warnings: []string{},
		Nodes: len(t.Nodes), CPU: float64(capacity.CPUMillis) / 1000, Memory: uint64(capacity.MemoryBytes), GPUs: int(capacity.GPUs),
	}
	maps.Copy(c.LeftOut, t.Skipped)
	for _, job := range t.Jobs {
		if job.Preemptible {
			c.Preemptible++
		}
	}
	if t.Recorded != nil {
		c.Results = append(c.Results, policyResult{"recorded", trace.Measure(t, t.Recorded)})
	}
	if n := metrics[0].NeverRan; n > 0 { // The first policy has no limits.
		c.Warnings = append(c.Warnings, fmt.Sprintf("the nodes are too small for %s, which the simulation skips; specify other nodes with --nodes",
			humanize.Amount(n, "job")))
	}
	for i, policy := range policies {
		c.Results = append(c.Results, policyResult{policy.Name, metrics[i]})
		warnings := slices.Concat(schedule.Overcommitted(policy.Settings, t.Nodes),
			unusedAllowanceWarnings(metrics[i].Teams, policy.Settings.GetTeams(), "teams"),
			unusedAllowanceWarnings(metrics[i].People, policy.Settings.GetPeople(), "users"))
		if n := metrics[i].NeverRan - metrics[0].NeverRan; n > 0 {
			warnings = append(warnings, fmt.Sprintf("its quotas and limits prevent %s from ever starting, so its results cover less work",
				humanize.Amount(n, "job")))
		}
		for _, warning := range warnings {
			c.Warnings = append(c.Warnings, policy.Name+": "+warning)
		}
	}
	return c
}

// unusedAllowanceWarnings warns about teams or users that have settings but no jobs in the trace.
func unusedAllowanceWarnings(owners []trace.Owner, allowances map[string]*weirv1.Allowance, kind string) []string {
	unused := maps.Clone(allowances)
	delete(unused, schedule.Wildcard)
	for _, owner := range owners {
		delete(unused, owner.Name)
	}
	if len(unused) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("these %s have no jobs in the trace: %s", kind, output.JoinFirst(slices.Sorted(maps.Keys(unused))))}
}

func describeOmissions(omitted map[trace.Omission]int) string {
	var parts []string
	for _, reason := range slices.Sorted(maps.Keys(omitted)) {
		parts = append(parts, fmt.Sprintf("%s %s", humanize.Count(omitted[reason]), reason))
	}
	return strings.Join(parts, ", ")
}

// write prints the results of the policies side by side. If groupBy is "team" or "user", it adds a table of wait times.
func (c *comparison) write(w io.Writer, groupBy string) error {
	c.writeHeader(w)
	if err := output.Table(w, c.metricRows()); err != nil {
		return err
	}
	if groupBy != "" {
		fmt.Fprintf(w, "\nMean wait by %s:\n", groupBy)
		if err := output.Table(w, c.ownerRows(groupBy)); err != nil {
			return err
		}
	}
	for _, warning := range c.Warnings {
		fmt.Fprintln(w, "warning: "+output.OneLine(warning))
	}
	return nil
}

func (c *comparison) writeHeader(w io.Writer) {
	first, cluster := c.Results[0], fmt.Sprintf("%.10g CPU", c.CPU)
	if c.Memory > 0 {
		cluster += ", " + humanize.Bytes(c.Memory)
	}
	if c.GPUs > 0 {
		cluster += ", " + humanize.Amount(c.GPUs, "GPU")
	}
	fmt.Fprintf(w, "%s from %s in %s, on %s (%s)\n", humanize.Amount(c.Jobs, "job"), humanize.Amount(len(first.People), "user"),
		humanize.Amount(len(first.Teams), "team"), humanize.Amount(c.Nodes, "node"), cluster)
	if len(c.LeftOut) > 0 {
		fmt.Fprintln(w, "Skipped: "+describeOmissions(c.LeftOut))
	}
	if c.Overran > 0 {
		fmt.Fprintf(w, "Cut off at the time limit, although they ran longer in the trace: %s\n", humanize.Amount(c.Overran, "job"))
	}
	if c.Preemptible > 0 {
		fmt.Fprintf(w, "Preemptible: %s; a preemption costs %gs to checkpoint and %gs to restart\n",
			humanize.Amount(c.Preemptible, "job"), c.Handover, c.Restart)
	}
	fmt.Fprintln(w)
}

// row returns a table row: the labels, followed by a cell for each policy.
func (c *comparison) row(cell func(r policyResult) string, labels ...string) []string {
	for _, r := range c.Results {
		labels = append(labels, cell(r))
	}
	return labels
}

func policyName(r policyResult) string { return output.OneLine(r.Policy) }

func (c *comparison) metricRows() [][]string {
	rows := [][]string{c.row(policyName, "")}
	add := func(shown bool, label string, cell func(r policyResult) string) {
		if shown {
			rows = append(rows, c.row(cell, label))
		}
	}
	anyHas := func(count func(r policyResult) int) bool {
		return slices.ContainsFunc(c.Results, func(r policyResult) bool { return count(r) > 0 })
	}
	first, hasLarge := c.Results[0], anyHas(func(r policyResult) int { return r.Large.Jobs })
	add(true, "mean wait", func(r policyResult) string { return formatWait(r.Waits, r.Waits.Mean) })
	add(true, "median wait", func(r policyResult) string { return formatWait(r.Waits, r.Waits.Median) })
	add(true, "p95 wait", func(r policyResult) string { return formatWait(r.Waits, r.Waits.P95) })
	add(true, "longest wait", func(r policyResult) string { return formatWait(r.Waits, r.Waits.Longest) })
	add(hasLarge, "mean wait, small jobs", func(r policyResult) string { return formatWait(r.Small, r.Small.Mean) })
	add(hasLarge, "mean wait, large jobs", func(r policyResult) string { return formatWait(r.Large, r.Large.Mean) })
	add(true, "bounded slowdown", func(r policyResult) string { return fmt.Sprintf("%.1f", r.Slowdown) })
	add(true, "makespan", func(r policyResult) string { return formatWait(r.Waits, r.Makespan) })
	add(true, "CPU utilization", func(r policyResult) string { return fmt.Sprintf("%.1f %%", 100*r.Metrics.CPU) })
	add(c.GPUs > 0, "GPU utilization", func(r policyResult) string { return fmt.Sprintf("%.1f %%", 100*r.Metrics.GPUs) })
	add(len(first.People) > 1, "fairness among users", func(r policyResult) string { return fmt.Sprintf("%.2f", r.UserFairness) })
	add(len(first.Teams) > 1, "fairness among teams", func(r policyResult) string { return fmt.Sprintf("%.2f", r.TeamFairness) })
	add(c.Preemptible > 0, "preemptions", func(r policyResult) string { return humanize.Count(r.Preemptions) })
	add(anyHas(func(r policyResult) int { return r.NeverRan }), "jobs that can never run", func(r policyResult) string { return humanize.Count(r.NeverRan) })
	return rows
}

func (c *comparison) ownerRows(by string) [][]string {
	owners := func(r policyResult) []trace.Owner {
		if by == "team" {
			return r.Teams
		}
		return r.People
	}
	rows := [][]string{c.row(policyName, strings.ToUpper(by), "JOBS", "WORK")}
	for i, owner := range owners(c.Results[0]) {
		wait := func(r policyResult) string { return formatWait(owners(r)[i].Waits, owners(r)[i].Waits.Mean) }
		rows = append(rows, c.row(wait, humanize.Truncate(output.OneLine(owner.Name), output.MaxTitle),
			humanize.Count(owner.Jobs), fmt.Sprintf("%.1f %%", 100*owner.Demand)))
	}
	return rows
}

// formatWait formats a duration for a group of jobs, or returns "-" if none of them ran. Durations of days include the
// hours, because policies often differ by less than a day.
func formatWait(waits trace.Waits, seconds float64) string {
	switch d := time.Duration(seconds * float64(time.Second)); {
	case waits.Jobs == 0:
		return "-"
	case d == 0:
		return "0s"
	case d >= 48*time.Hour:
		return fmt.Sprintf("%dd%02dh", int(d.Hours())/24, int(d.Hours())%24)
	default:
		return output.Duration(d)
	}
}
