// Command soaker runs the jobs that take too long for CI, and records their results. test/soak builds and
// starts it in the root of the module. It also makes a release, for which every job must have passed.
// Start with the table in jobs.go.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"syscall"
	"text/tabwriter"
	"time"
)

// resultsDir holds the history of results, and the latest log of each job.
const resultsDir = ".tools/soak"

const usage = `Run the tests that take too long for CI, as named jobs of at most eight minutes each.

  test/soak                   run all jobs
  test/soak NAME...           run some jobs
  test/soak --core            run the jobs that a release needs on its final code
  test/soak --for 8m ...      run the jobs that have waited longest, as many as fit into that time
  test/soak --parallel 1 ...  run one job at a time, instead of up to four
  test/soak --limit 1h ...    give each job more time, on a slow machine
  test/soak --list            list the jobs with their latest results, and how many commits behind HEAD those are
  test/soak --trailers        print the local results that no commit has yet, as trailers for a commit message
  test/soak --check-release   list every reason why HEAD cannot be released
  test/soak --release         check, package and tag HEAD; see docs/internals/releasing.md

While the running jobs leave CPUs idle, another one starts. Jobs that measure time run alone. A job first compiles and
installs what it needs, which does not count toward its time. Logs and results are written to ` + resultsDir + `.

An interrupted job has no result. The exit code is 0 if the arguments are valid and no job failed or was unfinished; with
CI=true, a skipped test counts as a failure. The latest result of a job is local, or a trailer in HEAD's history.
`

// options holds the command line, which usage describes.
type options struct {
	names                                       []string
	budget, limit                               time.Duration
	parallel                                    int
	core, list, trailers, checkRelease, release bool
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == supervisorArgument {
		os.Exit(supervise(os.Args[2:]))
	}
	flag.Usage = func() { fmt.Fprint(os.Stderr, usage) }
	var opts options
	flag.DurationVar(&opts.budget, "for", 0, "")
	flag.DurationVar(&opts.limit, "limit", jobTimeout, "")
	flag.IntVar(&opts.parallel, "parallel", defaultParallel, "")
	flag.BoolVar(&opts.core, "core", false, "")
	flag.BoolVar(&opts.list, "list", false, "")
	flag.BoolVar(&opts.trailers, "trailers", false, "")
	flag.BoolVar(&opts.checkRelease, "check-release", false, "")
	flag.BoolVar(&opts.release, "release", false, "")
	flag.Parse()
	opts.names = flag.Args()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, os.Stdout, jobs, opts)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "test/soak:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, w io.Writer, all []job, opts options) error {
	if opts.core {
		opts.names = append(opts.names, core...)
	}
	if (opts.checkRelease || opts.release) && (len(opts.names) > 0 || opts.budget != 0) {
		return errors.New("a release needs every job; omit the names, --core and --for")
	}
	s, err := readStatus()
	if err != nil {
		return err
	}
	selected, err := selectJobs(all, opts.names, opts.budget, s.latest)
	if err != nil {
		return err
	}
	switch {
	case opts.list:
		return printJobs(w, selected, s)
	case opts.trailers:
		_, err := io.WriteString(w, formatTrailers(resultsOf(selected, s.uncommitted)))
		return err
	case opts.checkRelease:
		c, err := checkRelease(w, all, s)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(w, "\n%s can be released. Repeat any job that a later commit can affect, and then run 'make release'.\n", c.version)
		return err
	case opts.release:
		return release(ctx, w, all, s)
	}
	if opts.parallel < 1 {
		return fmt.Errorf("--parallel must be at least 1, not %d", opts.parallel)
	}
	r := runner{
		queue:       queue{waiting: selected, parallel: opts.parallel, budget: opts.budget},
		limit:       max(opts.limit, maxUsualTime),
		measureIdle: measureIdleCPUs,
		output:      w,
	}
	return r.run(ctx)
}

// selectJobs returns the named jobs, each once, or else all. With a time budget, it omits those that take longer, and orders the
// others by their latest runs, starting with those that never ran.
func selectJobs(all []job, names []string, budget time.Duration, latest map[string]result) (selected []job, err error) {
	if len(names) == 0 {
		selected = slices.Clone(all)
	}
	for n, name := range names {
		i := slices.IndexFunc(all, func(j job) bool { return j.name == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown job %q; 'test/soak --list' shows the names", name)
		}
		if !slices.Contains(names[:n], name) { // Two runs of a job would write the same log.
			selected = append(selected, all[i])
		}
	}
	if budget == 0 {
		return selected, nil
	}
	selected = slices.DeleteFunc(selected, func(j job) bool { return j.usualTime() > budget })
	if len(selected) == 0 {
		return nil, fmt.Errorf("no job fits into %v; 'test/soak --list' shows their times", budget)
	}
	slices.SortStableFunc(selected, func(a, b job) int { return latest[a.name].Start.Compare(latest[b.name].Start) })
	return selected, nil
}

func printJobs(w io.Writer, selected []job, s status) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "JOB\tUSUAL TIME\tLATEST RESULT\tTIME\tCOMMIT\tBEHIND\tDATE\tCONTENTS")
	for _, j := range selected {
		verdict, _ := s.verdict(j)
		details := "\t\t\t"
		if r, ok := s.latest[j.name]; ok {
			behind := ""
			if d, ok := s.ancestors[r.Commit]; ok {
				behind = strconv.Itoa(d.numCommits)
			}
			details = fmt.Sprintf("%v\t%s\t%s\t%s", r.elapsed(), r.Commit, behind, r.Start.Format(time.DateOnly))
		}
		fmt.Fprintf(table, "%s\t%d min\t%s\t%s\t%s\n", j.name, j.minutes, verdict, details, j.contents)
	}
	return table.Flush()
}
