package main

import (
	"strings"
	"syscall"
	"testing"

	"github.com/weir-ml/weir/internal/test/hang"
)

func TestJobsOverlapAndAFailureStopsNoOther(t *testing.T) {
	repo := newRepository(t)
	if err := syscall.Mkfifo(".tools/pipe", 0o600); err != nil {
		t.Fatal(err)
	}
	// Opening a pipe waits for its other end, so the reader and the writer pass only if they run at the same time.
	waiting := []job{
		{name: "reader", setup: "true", command: "cat .tools/pipe"},
		{name: "broken", setup: "false", command: "true"},
		{name: "failing", setup: "true", command: "false"},
		{name: "writer", setup: "true", command: "echo > .tools/pipe"},
	}
	idle := make(chan float64, len(waiting))
	var output strings.Builder
	r := runner{queue: queue{waiting: waiting, parallel: defaultParallel}, limit: hang.Timeout, output: &output}
	r.measureIdle = func() <-chan float64 {
		if len(r.queue.waiting) > 0 && len(idle) == 0 {
			idle <- 2
		}
		return idle
	}
	if err := r.run(t.Context()); err == nil {
		t.Error("the run succeeded, although two jobs failed")
	}
	repo.expect(output.String(), "2 of 4 jobs passed")
	repo.expect(repo.soak("reader broken failing writer", options{list: true}),
		"reader 1 min passed", "broken 1 min failed", "failing 1 min failed", "writer 1 min passed")
}

func TestParallelBelowOneIsRefused(t *testing.T) {
	repo := newRepository(t)
	repo.expect(repo.soak("a", options{parallel: 0}), "error: --parallel must be at least 1")
}
