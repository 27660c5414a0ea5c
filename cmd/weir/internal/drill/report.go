package drill

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/weir-ml/weir/internal/humanize"
)

// Report is the machine-readable summary of a drill. Its JSON field names are stable.
type Report struct {
	Violations         int      `json:"violations"`
	Faults             int      `json:"faults"`
	RecoveryP50Seconds float64  `json:"recovery_p50_seconds"`
	RecoveryP99Seconds float64  `json:"recovery_p99_seconds"`
	MaxStepsRepeated   int      `json:"max_steps_repeated"`
	Rollbacks          int      `json:"rollbacks"`
	Lost               uint64   `json:"lost"`
	Duplicated         uint64   `json:"duplicated"`
	Digest             string   `json:"digest"`
	CleanDigest        string   `json:"clean_digest"`
	ETTR               float64  `json:"ettr"`
	Skipped            []string `json:"skipped"`
}

// Result is the outcome of a whole drill, which has one or more training jobs.
type Result struct {
	// Command is set if the drilled step is a command. Its digests then identify the outputs.
	Command  bool
	Clean    string
	Observed []Observation
	Verdicts []Verdict
	Skipped  []string
	// Fired has the planned faults that have occurred.
	Fired []Fault
	// CleanOutputs has the outputs of a command without faults, as JSON.
	CleanOutputs map[string]string
}

// AddFired records the planned faults of a job, apart from the missed ones.
func (r *Result) AddFired(planned, missed []Fault) {
	for _, f := range planned {
		if !slices.Contains(missed, f) {
			r.Fired = append(r.Fired, f)
		}
	}
}

// Unfired describes the faults that a plan lists, and that have not occurred. Random faults may miss.
func (r *Result) Unfired(plan *Plan) (unfired []string) {
	for _, f := range plan.Faults {
		if !slices.Contains(r.Fired, f) {
			unfired = append(unfired, f.String())
		}
	}
	return unfired
}

// Add judges an observation and records it with its verdict.
func (r *Result) Add(o Observation, expect Expect) Verdict {
	v := Judge(o, r.Clean, expect)
	r.Observed, r.Verdicts = append(r.Observed, o), append(r.Verdicts, v)
	return v
}

// Violations returns the violated guarantees of all jobs.
func (r *Result) Violations() (all []string) {
	for _, v := range r.Verdicts {
		all = append(all, v.Violations...)
	}
	return all
}

func (r *Result) recoveries() (durations, netDurations []time.Duration) {
	for _, v := range r.Verdicts {
		for _, recovery := range v.Recoveries {
			if recovery.Known && !recovery.LastCopy && !recovery.Overlapped {
				durations = append(durations, recovery.Took)
				netDurations = append(netDurations, recovery.Net)
			}
		}
	}
	return durations, netDurations
}

// Report returns the summary of the drill.
func (r *Result) Report() Report {
	report := Report{CleanDigest: r.Clean, Skipped: append([]string{}, r.Skipped...), Violations: len(r.Violations())}
	took, _ := r.recoveries()
	report.RecoveryP50Seconds, report.RecoveryP99Seconds = quantile(took, 0.5).Seconds(), quantile(took, 0.99).Seconds()
	known := 0.0
	for i, o := range r.Observed {
		report.Faults += len(o.Hits)
		report.Rollbacks += r.Verdicts[i].Rollbacks
		report.Lost += o.Lost()
		report.Duplicated += o.Duplicated()
		for _, recovery := range r.Verdicts[i].Recoveries {
			report.MaxStepsRepeated = max(report.MaxStepsRepeated, recovery.Repeated)
		}
		if i == 0 || report.Digest == r.Clean {
			report.Digest = o.Digest // Keep the first digest that differs.
		}
		if o.ETTR > 0 {
			report.ETTR += o.ETTR
			known++
		}
	}
	if known > 0 {
		report.ETTR /= known
	}
	return report
}

// Write prints a human-readable summary.
func (r *Result) Write(out io.Writer) error {
	if r.Command {
		return r.writeCommand(out)
	}
	report := r.Report()
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "FAULT\tRECOVERY TIME\tEXCLUDING HOST STALLS\tREPEATED\t")
	for _, v := range r.Verdicts {
		for _, recovery := range v.Recoveries {
			note, duration, net, repeated := "", "-", "-", "-"
			if recovery.Known {
				duration, net, repeated = formatRounded(recovery.Took), formatRounded(recovery.Net), humanize.Amount(recovery.Repeated, "step")
			}
			if recovery.LastCopy {
				note = "the last copy of a partition was lost"
				if recovery.Replay > 0 {
					note += "; " + formatRounded(recovery.Replay) + " to repeat steps"
				}
			} else if recovery.Overlapped {
				note = "overlaps the next fault"
			}
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", recovery.Hit.Fault, duration, net, repeated, note)
		}
	}
	if err := table.Flush(); err != nil {
		return err
	}
	duration, net := r.recoveries()
	fmt.Fprintf(out, "\n%s in %s\n", humanize.Amount(report.Faults, "fault"), humanize.Amount(len(r.Observed), "training job"))
	if len(duration) > 0 {
		fmt.Fprintf(out, "recovery time  p50 %s, p99 %s; excluding host stalls, p50 %s, p99 %s\n",
			formatRounded(quantile(duration, 0.5)), formatRounded(quantile(duration, 0.99)),
			formatRounded(quantile(net, 0.5)), formatRounded(quantile(net, 0.99)))
	}
	fmt.Fprintf(out, "repeated       at most %s; %s to a checkpoint\n",
		humanize.Amount(report.MaxStepsRepeated, "step"), humanize.Amount(report.Rollbacks, "rollback"))
	applied := uint64(0)
	for _, o := range r.Observed {
		applied += o.Count.Counted
	}
	fmt.Fprintf(out, "updates        %d applied, %d lost, %d applied twice\n", applied, report.Lost, report.Duplicated)
	if report.ETTR > 0 {
		fmt.Fprintf(out, "goodput        %.1f %%\n", 100*report.ETTR)
	}
	fmt.Fprintf(out, "with faults    %s\nfault-free     %s\n", cmp.Or(report.Digest, "no model"), report.CleanDigest)
	switch {
	case report.Digest == report.CleanDigest:
		fmt.Fprintln(out, "the models are bit-for-bit identical")
	case len(r.Observed) > 0 && !r.Observed[0].Deterministic:
		fmt.Fprintln(out, "the models differ, as expected in the 'ssp' and 'async' modes")
	case report.Digest != "":
		fmt.Fprintln(out, "the models differ")
	}
	for _, v := range r.Verdicts {
		for _, note := range v.Notes {
			fmt.Fprintln(out, "note:", note)
		}
	}
	if len(report.Skipped) > 0 {
		fmt.Fprintf(out, "\nskipped:\n  %s\n", strings.Join(report.Skipped, "\n  "))
	}
	_, err := io.WriteString(out, trainingTerms)
	return err
}

// These explain the terms of the reports.
const (
	trainingTerms = `
terms
  fault          ROLE/INDEX@POINT:STEP is the process (ps: a parameter server), the place in its code and
                 the training step; see 'weir drill points'
  recovery time  from the fault to the next completed step; p50 is the median and p99 nearly the worst,
                 among the faults that neither caused a rollback nor overlap the next one
  host stalls    pauses of this whole machine, which Weir has not caused
  repeated       steps that were computed a second time
  partition      a share of the parameters; with 'copies: 1', its server has the last copy, and the job
                 recovers from that loss by a rollback to a checkpoint
  updates        the gradients of the workers, each of which must be applied exactly once
  goodput        the share of the job's time that was spent on steps which it kept
`
	commandTerms = `
terms
  fault                  ROLE/INDEX@POINT:N is the process, what it was doing, and the checkpoints that it had saved
  next checkpoint after  the time from the fault until the restarted command had saved again
`
)

func formatRounded(d time.Duration) string {
	if d < time.Second {
		return d.Round(time.Millisecond).String()
	}
	return d.Round(10 * time.Millisecond).String()
}
