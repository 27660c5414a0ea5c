package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// runner runs the jobs of a queue, prints their progress and records their results. Only the goroutine that calls run uses it.
type runner struct {
	queue queue
	// limit is the time limit of each job.
	limit time.Duration
	// measureIdle starts a measurement of the number of idle CPUs.
	measureIdle func() <-chan float64
	output      io.Writer

	numFinished int
	notPassed   []string
}

// report describes a job that has ended. The failure of a job is a result, and err is a failure of the runner.
type report struct {
	result
	cpuTime time.Duration
	// failures has the lines of the log that name what failed.
	failures []string
	err      error
}

// run returns when no job is running and none can start.
func (r *runner) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	reports := make(chan report, len(r.queue.waiting)) // No job waits to send its report.
	start, idleCPUs := time.Now(), 0.0
	for {
		if j, ok := r.queue.next(time.Since(start).Truncate(time.Second), idleCPUs); ok {
			fmt.Fprintf(r.output, "%s  %-24s started, about %d min\n", time.Now().Format(time.TimeOnly), j.name, j.minutes)
			// Jobs share their binaries and installations, so only one setup runs at a time.
			setupErr := setUp(ctx, j)
			running.Go(func() { reports <- runJob(ctx, j, r.limit, setupErr) })
		}
		if len(r.queue.running) == 0 {
			break
		}
		select {
		case idleCPUs = <-r.measureIdle():
		case finished := <-reports:
			if err := r.record(finished); err != nil {
				return fmt.Errorf("job %s: %w", finished.Job, err)
			}
			idleCPUs = 0
		}
	}
	fmt.Fprintf(r.output, "%d of %d jobs passed in %v\n", r.numFinished-len(r.notPassed), r.numFinished, time.Since(start).Round(time.Second))
	if len(r.notPassed) > 0 {
		return errors.New("jobs that did not pass: " + strings.Join(r.notPassed, " "))
	}
	return nil
}

func (r *runner) record(finished report) error {
	if finished.err != nil {
		return finished.err
	}
	r.queue.finish(finished.Job)
	r.numFinished++
	fmt.Fprintf(r.output, "%s  %-24s %s in %v, with %v of CPU time\n",
		time.Now().Format(time.TimeOnly), finished.Job, finished.Outcome, finished.elapsed(), finished.cpuTime.Round(time.Second))
	if finished.Outcome != outcomePassed {
		fmt.Fprintf(r.output, "    %s; see %s\n", finished.Reason, logPath(finished.Job))
		for _, line := range finished.failures {
			fmt.Fprintln(r.output, "   ", strings.TrimSpace(line))
		}
	}
	if strings.HasSuffix(finished.Commit, dirtySuffix) {
		fmt.Fprintln(r.output, "    this run does not count for a release, because 'git status' listed changes")
	}
	isTolerated := finished.Outcome == outcomeSkipped && os.Getenv("CI") != "true"
	if finished.Outcome != outcomePassed && !isTolerated {
		r.notPassed = append(r.notPassed, finished.Job)
	}
	return appendResult(resultsFile, finished.result)
}

func logPath(jobName string) string { return filepath.Join(resultsDir, jobName+".log") }

// setUp starts the log of a job, and compiles and installs what the job needs.
func setUp(ctx context.Context, j job) error {
	log, err := os.Create(logPath(j.name))
	if err != nil {
		return err
	}
	defer log.Close()
	// GOGC is only for the builds: some jobs measure memory.
	_, err = runScript(ctx, "export GOGC=400; "+j.setupScript(), setupTimeout, log)
	return err
}

// runJob runs a job, unless its setup has failed.
func runJob(ctx context.Context, j job, limit time.Duration, setupErr error) report {
	r := report{result: result{Job: j.name, Commit: commit(), Start: time.Now()}}
	log, err := os.OpenFile(logPath(j.name), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		r.err = err
		return r
	}
	defer log.Close()
	var runErr error
	if setupErr != nil {
		runErr = fmt.Errorf("setup: %w", setupErr)
	} else {
		r.cpuTime, runErr = runScript(ctx, j.script(limit), limit, log)
	}
	if ctx.Err() != nil {
		r.err = errors.New("interrupted")
		return r
	}
	output, err := os.ReadFile(log.Name())
	if err != nil {
		r.err = err
		return r
	}
	r.Seconds = int(time.Since(r.Start).Round(time.Second).Seconds())
	r.Outcome, r.Reason = j.judge(string(output), runErr)
	r.failures = failureLine.FindAllString(string(output), 20)
	return r
}
