package e2e

import (
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/slurm"
)

const (
	// manyJobs is the number of jobs in a burst.
	manyJobs = 500
	// manyCPUs on each of two nodes lets a whole burst run at the same time. With fewer, jobs would wait a second for
	// Slurm's next scheduling pass.
	manyCPUs = 256
)

// TestSpeedOfJobs measures the throughput and start latency of trivial jobs, first on Weir and then on a real Slurm.
func TestSpeedOfJobs(t *testing.T) {
	soak.Only(t)
	var report strings.Builder
	table := tabwriter.NewWriter(&report, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "\n\t%d calls of sbatch\tan array of %[1]d\tsbatch to start: median, 90 %%\trequest to start\n", manyJobs)
	t.Run("weir", func(t *testing.T) {
		c := startBatchCluster(t, manyCPUs)
		probe := newStartProbe(t, c.environment)
		fmt.Fprintf(table, "Weir\t%s\t%s\n", probe.measure(t, 100), probe.startLatency(t, 200, c.submitter(t, probe)))
	})
	for _, peer := range []struct{ name, scheduling string }{
		{"tuned", "batch_sched_delay=0,sched_min_interval=0,sched_interval=1,bf_interval=1,default_queue_depth=1000"},
		{"default", ""},
	} {
		t.Run(peer.name, func(t *testing.T) {
			slurm.StartWith(t, slurm.Config{
				Machines: 2, CPUs: manyCPUs, Mebibytes: sessionMebibytes, Scheduling: peer.scheduling,
				Settings: []string{"DefMemPerCPU=100", "SlurmctldDebug=error", "SlurmdDebug=error"},
			})
			probe := newStartProbe(t, []string{"PATH=" + os.Getenv("PATH"), "SLURM_CONF=" + os.Getenv("SLURM_CONF")})
			fmt.Fprintf(table, "Slurm, %s\t%s\t\n", peer.name, probe.measure(t, 7))
		})
	}
	_ = table.Flush() // It writes to memory.
	t.Log(&report)
}

// startProbe is a job script that writes a byte to a named pipe, so that the test detects the start of a job without
// polling the cluster.
type startProbe struct {
	dir, script string
	environment []string
	pipe        *os.File
}

func newStartProbe(t *testing.T, environment []string) *startProbe {
	b := &startProbe{dir: t.TempDir(), environment: environment}
	path := filepath.Join(b.dir, "bell")
	b.script = fmt.Sprintf("#!/bin/sh\necho > '%s'\n", path)
	err := syscall.Mkfifo(path, 0o666)
	if err == nil {
		b.pipe, err = os.OpenFile(path, os.O_RDWR, 0)
	}
	if err == nil {
		t.Cleanup(func() { b.pipe.Close() })
		err = os.WriteFile(filepath.Join(b.dir, "ring.sh"), []byte(b.script), 0o700)
	}
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// program returns the path of a Slurm command in the probe's environment.
func (p *startProbe) program(t *testing.T, name string) string {
	return strings.TrimSpace(run(t, "/bin/sh", p.environment, "-c", "command -v "+name).stdout)
}

// await waits until the given number of jobs have started, and returns the time.
func (p *startProbe) await(t *testing.T, jobs int) time.Time {
	_ = p.pipe.SetReadDeadline(time.Now().Add(2 * hang.Timeout)) // Pipes support deadlines.
	if _, err := io.ReadFull(p.pipe, make([]byte, jobs)); err != nil {
		t.Error(err)
	}
	return time.Now()
}

// awaitEmptyQueue waits until no job is queued or running.
func (p *startProbe) awaitEmptyQueue(t *testing.T) {
	for squeue := p.program(t, "squeue"); run(t, squeue, p.environment, "--noheader").stdout != ""; {
	}
}

// measure returns three cells of the result table. A burst is timed from the first submission until the queue is empty.
func (p *startProbe) measure(t *testing.T, starts int) string {
	sbatch := p.program(t, "sbatch")
	submit := func(options ...string) {
		if r := run(t, sbatch, p.environment, append(options, "--chdir="+p.dir, filepath.Join(p.dir, "ring.sh"))...); r.code != 0 {
			t.Fatalf("sbatch: %+v", r)
		}
	}
	burst := func(calls int, options ...string) time.Duration {
		start := time.Now()
		for range calls {
			submit(options...)
		}
		p.await(t, manyJobs)
		p.awaitEmptyQueue(t)
		return time.Since(start).Round(10 * time.Millisecond)
	}
	return fmt.Sprintf("%v\t%v\t%s", burst(manyJobs), burst(1, fmt.Sprint("--array=1-", manyJobs)), p.startLatency(t, starts, func() { submit() }))
}

// startLatency returns the median and 90th percentile of the time from a submission to an idle cluster until the
// script's first line has run.
func (p *startProbe) startLatency(t *testing.T, count int, submit func()) string {
	elapsed := make([]time.Duration, count)
	for i := range elapsed {
		started := make(chan time.Time, 1)
		go func() { started <- p.await(t, 1) }()
		start := time.Now()
		submit()
		elapsed[i] = (<-started).Sub(start).Round(100 * time.Microsecond)
		p.awaitEmptyQueue(t)
	}
	slices.Sort(elapsed)
	return fmt.Sprintf("%v, %v", elapsed[count/2], elapsed[count*9/10])
}

// submitter returns a function that submits the script like sbatch, but over an established connection.
func (c *cluster) submitter(t *testing.T, b *startProbe) func() {
	client := c.connect(t)
	request := &weirv1.SubmitJobRequest{Spec: &weirv1.JobSpec{
		Kind: weirv1.JobKind_JOB_KIND_BATCH, Name: "ring", Directory: b.dir, SubmitDirectory: b.dir, Script: []byte(b.script),
	}}
	for _, variable := range b.environment {
		request.Environment = append(request.Environment, []byte(variable))
	}
	return func() {
		request.RequestId = rand.Text()
		if _, err := client.Control().SubmitJob(t.Context(), request); err != nil {
			t.Fatal(err)
		}
	}
}
