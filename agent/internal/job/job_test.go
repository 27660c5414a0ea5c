package job

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm/batch"
)

// srunStream fakes an srun that sends the same message forever. Send blocks until outputs is read.
type srunStream struct {
	weirv1.JobNodeService_RunTasksServer
	input   *weirv1.TasksInput
	outputs chan *weirv1.TasksOutput
}

func (s srunStream) Context() context.Context          { return context.Background() }
func (s srunStream) Recv() (*weirv1.TasksInput, error) { return s.input, nil }

func (s srunStream) Send(output *weirv1.TasksOutput) error {
	s.outputs <- output
	return nil
}

// exitedLauncher returns processes that have already exited, so that thousands are cheap.
type exitedLauncher struct{ process.Process }

func (l exitedLauncher) Start(process.Launch) (process.Process, error) { return l, nil }
func (exitedLauncher) Wait() *weirv1.Exit                              { return new(weirv1.Exit) }

func jobOn(m *Manager) *Job {
	layout := &weirv1.JobLayout{Nodes: []string{"n1"}, Cpus: []uint32{1}, Tasks: []uint32{1}}
	return newJob(m, Host{Launcher: exitedLauncher{}}, &weirv1.TaskSpec{Job: &weirv1.JobPlace{Spec: new(weirv1.JobSpec), Layout: layout}}, new(workdir.Dir))
}

func TestStepWithoutTasksIsRejected(t *testing.T) {
	start := &weirv1.TasksStart{Command: [][]byte{[]byte("true")}, Directory: "/nonexistent", Step: &weirv1.StepGrant{Nodes: []*weirv1.StepNode{{Name: "n1"}}}}
	if err := jobOn(new(Manager)).RunTasks(srunStream{input: &weirv1.TasksInput{Start: start}}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("RunTasks = %v, want InvalidArgument", err)
	}
}

// The submitit library creates a job's output directory only after sbatch has returned the job id.
func TestJobWaitsForOutputDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := jobOn(new(Manager))
		j.sharesFiles = true
		defer j.runCleanups()
		lateDir, missingDir := filepath.Join(t.TempDir(), "7"), filepath.Join(t.TempDir(), "8")
		time.AfterFunc(outputDirTimeout/2, func() {
			if err := os.Mkdir(lateDir, 0o700); err != nil {
				t.Error(err)
			}
		})
		if _, err := j.outputWriter(filepath.Join(lateDir, "out"), "%j/out", io.Discard); err != nil {
			t.Errorf("directory created late: %v", err)
		}
		if _, err := j.outputWriter(filepath.Join(missingDir, "out"), "%j/out", io.Discard); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("directory never created: %v", err)
		}
	})
}

func TestJobTasksAreBounded(t *testing.T) {
	m := new(Manager)
	stream := srunStream{outputs: make(chan *weirv1.TasksOutput, 1)}
	want := func(step *localStep, wantErr string) {
		t.Helper()
		if err := step.admit(new(stepTask), process.Launch{}); (err == nil) != (wantErr == "") || (err != nil && !strings.Contains(err.Error(), wantErr)) {
			t.Fatalf("admit = %v, want %q", err, wantErr)
		}
	}
	var full *localStep
	for range maxStepTasks / batch.MaxTasksPerNode {
		full = &localStep{Job: jobOn(m), stream: stream}
		for range batch.MaxTasksPerNode {
			want(full, "")
		}
		want(full, "a job can run at most 512 concurrent tasks")
	}
	late := &localStep{Job: jobOn(m)}
	want(late, "node n1 can run at most 4096 concurrent tasks")
	for task := range full.Job.tasks {
		full.await(task)
		break
	}
	want(late, "")
}

func TestInputIsFedOneChunkAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream := srunStream{outputs: make(chan *weirv1.TasksOutput)}
		step := &localStep{feedSem: make(chan struct{}, 1), stream: stream}
		step.feed(new(weirv1.TasksInput))
		fed := false
		go func() {
			step.feed(new(weirv1.TasksInput))
			fed = true
		}()
		synctest.Wait()
		if fed {
			t.Error("the second chunk was accepted before the first was acknowledged")
		}
		<-stream.outputs
		<-stream.outputs
	})
}
