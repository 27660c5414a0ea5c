// Command soaker runs the jobs that take too long for CI, one at a time, and records their results. test/soak builds and
// starts it in the root of the module. Start with the table in jobs.go.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"
)

// resultsDir holds the history of results, and the latest log of each job.
const resultsDir = ".tools/soak"

const usage = `Run the tests that take too long for CI, as named jobs of at most eight minutes each.

  test/soak              run all jobs
  test/soak NAME...      run some jobs
  test/soak --for 8m     run the jobs that have waited longest, as many as fit into that time
  test/soak --list       list the jobs with their latest results

A job first compiles and installs what it needs, which does not count toward its time. Logs and results are written to
` + resultsDir + `. An interrupted job has no result. The exit code is 0 if the arguments are valid and no job failed;
with CI=true, a skipped test counts as a failure.
`

func main() {
	if len(os.Args) > 1 && os.Args[1] == supervisorArgument {
		os.Exit(supervise(os.Args[2:]))
	}
	flag.Usage = func() { fmt.Fprint(os.Stderr, usage) }
	budget := flag.Duration("for", 0, "")
	list := flag.Bool("list", false, "")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, flag.Args(), *budget, *list)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "test/soak:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, names []string, budget time.Duration, list bool) error {
	latest, err := readResults(resultsFile)
	if err != nil {
		return err
	}
	selected, err := selectJobs(jobs, names, budget, latest)
	if err != nil {
		return err
	}
	if list {
		return printJobs(os.Stdout, selected, latest)
	}
	var failed []string
	for _, j := range selected {
		r, err := runJob(ctx, j)
		if err != nil {
			return fmt.Errorf("job %s: %w", j.name, err)
		}
		if err := appendResult(resultsFile, r); err != nil {
			return err
		}
		if r.Outcome == outcomeFailed || (r.Outcome == outcomeSkipped && os.Getenv("CI") == "true") {
			failed = append(failed, j.name)
		}
	}
	if len(failed) > 0 {
		return errors.New("failed jobs: " + strings.Join(failed, " "))
	}
	return nil
}

// selectJobs returns the named jobs, or those for a time budget, or else all.
func selectJobs(all []job, names []string, budget time.Duration, latest map[string]result) (selected []job, err error) {
	switch {
	case budget != 0 && len(names) > 0:
		return nil, errors.New("--for selects the jobs itself; omit either it or the names")
	case budget != 0:
		selected = longestWaiting(all, budget, latest)
		if len(selected) == 0 {
			return nil, fmt.Errorf("no job fits into %v; 'test/soak --list' shows their times", budget)
		}
		return selected, nil
	case len(names) == 0:
		return all, nil
	}
	for _, name := range names {
		i := slices.IndexFunc(all, func(j job) bool { return j.name == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown job %q; 'test/soak --list' shows the names", name)
		}
		selected = append(selected, all[i])
	}
	return selected, nil
}

// longestWaiting fills budget with jobs in the order of their latest runs, starting with those that never ran.
func longestWaiting(all []job, budget time.Duration, latest map[string]result) (selected []job) {
	byLatestRun := func(a, b job) int { return latest[a.name].Start.Compare(latest[b.name].Start) }
	for _, j := range slices.SortedStableFunc(slices.Values(all), byLatestRun) {
		if j.usualTime() <= budget {
			selected, budget = append(selected, j), budget-j.usualTime()
		}
	}
	return selected
}

func printJobs(w io.Writer, selected []job, latest map[string]result) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "JOB\tUSUAL TIME\tLATEST RESULT\tTIME\tCOMMIT\tDATE\tCONTENTS")
	for _, j := range selected {
		columns := "never ran\t\t\t"
		if r, ok := latest[j.name]; ok {
			columns = fmt.Sprintf("%s\t%v\t%s\t%s", r.Outcome, r.elapsed(), r.Commit, r.Start.Format(time.DateOnly))
		}
		fmt.Fprintf(table, "%s\t%d min\t%s\t%s\n", j.name, j.minutes, columns, j.contents)
	}
	return table.Flush()
}

// commit identifies the source under test. It ends in "-dirty" if there are uncommitted changes.
func commit() string {
	output, err := exec.Command("git", "describe", "--always", "--dirty", "--exclude=*").Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(output))
}
