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
	"github.com/weir-ml/weir/test/slurm"
)

const (
	// manyJobs is the size of a burst.
	manyJobs = 500
	// manyCPUs on each of two nodes give all of them room. With fewer, Slurm would wait for its next round of scheduling, a second later.
	manyCPUs = 256
)

// TestSpeedOfJobs measures trivial jobs on Weir and on a real Slurm, one after the other.
func TestSpeedOfJobs(t *testing.T) {
	onlyInSoak(t)
	var report strings.Builder
	table := tabwriter.NewWriter(&report, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "\n\t%d calls of sbatch\tan array of %[1]d\tsbatch to start: median, 90 %%\trequest to start\n", manyJobs)
	t.Run("weir", func(t *testing.T) {
		c := startBatchCluster(t, manyCPUs)
		b := newBell(t, c.environment)
		fmt.Fprintf(table, "Weir\t%s\t%s\n", b.measure(t, 100), b.starts(t, 200, c.submitter(t, b)))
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
			b := newBell(t, []string{"PATH=" + os.Getenv("PATH"), "SLURM_CONF=" + os.Getenv("SLURM_CONF")})
			fmt.Fprintf(table, "Slurm, %s\t%s\t\n", peer.name, b.measure(t, 7))
		})
	}
	_ = table.Flush() // into memory
	t.Log(&report)
}

// bell is a job script that writes a byte to a named pipe, so the test hears of a start without asking the cluster.
type bell struct {
	folder, script string
	environment    []string
	pipe           *os.File
}

func newBell(t *testing.T, environment []string) *bell {
	b := &bell{folder: t.TempDir(), environment: environment}
	path := filepath.Join(b.folder, "bell")
	b.script = fmt.Sprintf("#!/bin/sh\necho > '%s'\n", path)
	err := syscall.Mkfifo(path, 0o666)
	if err == nil {
		b.pipe, err = os.OpenFile(path, os.O_RDWR, 0)
	}
	if err == nil {
		t.Cleanup(func() { b.pipe.Close() })
		err = os.WriteFile(filepath.Join(b.folder, "ring.sh"), []byte(b.script), 0o700)
	}
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// program returns the path of one of Slurm's commands in this environment.
func (b *bell) program(t *testing.T, name string) string {
	return strings.TrimSpace(run(t, "/bin/sh", b.environment, "-c", "command -v "+name).stdout)
}

// await returns the time at which so many jobs have rung.
func (b *bell) await(t *testing.T, jobs int) time.Time {
	_ = b.pipe.SetReadDeadline(time.Now().Add(5 * patience)) // pipes have deadlines
	if _, err := io.ReadFull(b.pipe, make([]byte, jobs)); err != nil {
		t.Error(err)
	}
	return time.Now()
}

// awaitEnd returns when the queue is empty.
func (b *bell) awaitEnd(t *testing.T) {
	for squeue := b.program(t, "squeue"); run(t, squeue, b.environment, "--noheader").stdout != ""; {
	}
}

// measure returns three cells of the table. A burst counts from the first submission until the queue is empty.
func (b *bell) measure(t *testing.T, starts int) string {
	sbatch := b.program(t, "sbatch")
	submit := func(options ...string) {
		if r := run(t, sbatch, b.environment, append(options, "--chdir="+b.folder, filepath.Join(b.folder, "ring.sh"))...); r.code != 0 {
			t.Fatalf("sbatch: %+v", r)
		}
	}
	burst := func(calls int, options ...string) time.Duration {
		began := time.Now()
		for range calls {
			submit(options...)
		}
		b.await(t, manyJobs)
		b.awaitEnd(t)
		return time.Since(began).Round(10 * time.Millisecond)
	}
	return fmt.Sprintf("%v\t%v\t%s", burst(manyJobs), burst(1, fmt.Sprint("--array=1-", manyJobs)), b.starts(t, starts, func() { submit() }))
}

// starts measures from a submission to an idle cluster until the first line of the script has run.
func (b *bell) starts(t *testing.T, count int, submit func()) string {
	took := make([]time.Duration, count)
	for i := range took {
		rung := make(chan time.Time, 1)
		go func() { rung <- b.await(t, 1) }()
		began := time.Now()
		submit()
		took[i] = (<-rung).Sub(began).Round(100 * time.Microsecond)
		b.awaitEnd(t)
	}
	slices.Sort(took)
	return fmt.Sprintf("%v, %v", took[count/2], took[count*9/10])
}

// submitter returns a function that submits the script as sbatch does, over a connection that is open.
func (c *cluster) submitter(t *testing.T, b *bell) func() {
	client := c.connect(t)
	request := &weirv1.SubmitJobRequest{Spec: &weirv1.JobSpec{
		Kind: weirv1.JobKind_JOB_KIND_BATCH, Name: "ring", Directory: b.folder, SubmitDirectory: b.folder, Script: []byte(b.script),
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
