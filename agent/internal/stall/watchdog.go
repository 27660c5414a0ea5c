// Package stall is the agent's part of stall detection for commands. It reports when a process is idle, and reads its
// stacks when the leader asks for them. It never decides that a command has stalled: most ranks of a healthy gang are
// silent, and only the replicated state sees all of them (state/stall.go).
//
// Start with Watchdog.
package stall

import (
	"context"
	"io"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// maxInterval is the time between two checks for activity, unless the limit is very short.
	maxInterval = time.Second
	// maxGap is the longest gap between two checks that counts as idle time. A longer gap means that the agent itself was
	// frozen, and the command may have been waiting for the agent (I12).
	maxGap = 5 * time.Second
	// holdTime is how long a response to a stack request remains valid despite new activity. A stopped rank has to run
	// briefly to write its stack, which may unblock the other ranks for a moment.
	holdTime = 5 * time.Second
	// maxEntries bounds the files that one check examines.
	maxEntries = 10_000
)

// Watchdog watches one process of a command. Its fields are set before Run is called.
type Watchdog struct {
	Check *weirv1.StallCheck
	// Paths are the files and directories to watch, as User sees them. Any change in them counts as activity.
	Paths []string
	User  *uid.User
	// Busy reports whether the agent is doing work that the command may be waiting for.
	Busy func() bool
	// Connected reports whether the agent has a leader. Time without a leader does not count as idle time.
	Connected func() bool
	// Request returns the leader's open request, or nil. It is called only while the process is idle.
	Request func(context.Context) *weirv1.StackRequest
	// Stacks reads the stacks of the process.
	Stacks func(context.Context) []*weirv1.RankStack
	// Report is called on every change, with nil when the process is active again.
	Report func(*weirv1.Idle)

	// A write is in progress while these differ.
	writesBegun, writesDone atomic.Uint64
}

// Writer returns a writer to w whose use counts as activity, including the time for which w blocks.
func (d *Watchdog) Writer(w io.Writer) io.Writer { return activityWriter{d, w} }

type activityWriter struct {
	watchdog *Watchdog
	to       io.Writer
}

func (w activityWriter) Write(p []byte) (int, error) {
	w.watchdog.writesBegun.Add(1)
	defer w.watchdog.writesDone.Add(1)
	return w.to.Write(p)
}

// Run watches until ctx is canceled. It returns true if the process was then idle and the request for its stacks was
// still open, which means that the leader is stopping it because of the stall.
func (d *Watchdog) Run(ctx context.Context) (stalled bool) {
	limit := time.Duration(d.Check.GetAfterMs()) * time.Millisecond
	var (
		reported   *weirv1.Idle
		idleFor    time.Duration
		request    uint64        // the number of the latest request
		due        time.Duration // respond to the request when idleFor reaches this value
		answeredAt time.Time
		writes     uint64
		files      = StampOf(d.User, d.Paths...)
	)
	for last := time.Now(); wait.Sleep(ctx, min(maxInterval, limit/10)); last = time.Now() {
		gap := time.Since(last)
		if time.Since(answeredAt) < holdTime {
			continue
		}
		writesBefore, filesBefore := writes, files
		writes, files = d.writesDone.Load(), StampOf(d.User, d.Paths...)
		if d.writesBegun.Load() != writesBefore || files != filesBefore || d.Busy() || gap > maxGap {
			idleFor, request = 0, 0
			if reported != nil {
				reported = nil
				d.Report(nil)
			}
			continue
		}
		if d.Connected() {
			idleFor += gap
		}
		if idleFor < limit {
			continue
		}
		if reported == nil {
			reported = new(weirv1.Idle)
			d.Report(reported)
		}
		open := d.Request(ctx)
		if open.GetNumber() != request {
			request, due = open.GetNumber(), idleFor+time.Duration(open.GetDelayMs())*time.Millisecond
		}
		if request != 0 && request != reported.Request && idleFor >= due {
			reported = &weirv1.Idle{Request: request, Stacks: d.Stacks(ctx)}
			answeredAt = time.Now()
			d.Report(reported)
		}
	}
	return d.Check.GetRestarts() && request != 0 && request == reported.GetRequest()
}

// Stamp summarizes files, so that a change can be detected by comparison.
type Stamp struct {
	// Newest is the latest modification time of a regular file, in nanoseconds.
	Newest         int64
	entries, bytes int64
}

// StampOf returns the stamp of files and directory trees as a user sees them, which may be in a sandbox. It follows no
// links and ignores what it cannot read.
func StampOf(user *uid.User, paths ...string) (s Stamp) {
	_ = user.Do(func() error { // fails only if the sandbox has ended, and with it the command
		for _, path := range paths {
			_ = filepath.WalkDir(path, s.add) // add returns no error.
		}
		return nil
	})
	return s
}

func (s *Stamp) add(_ string, entry fs.DirEntry, err error) error {
	if s.entries == maxEntries {
		return fs.SkipAll
	}
	if err != nil {
		return nil
	}
	s.entries++
	if info, err := entry.Info(); err == nil && info.Mode().IsRegular() {
		s.Newest, s.bytes = max(s.Newest, info.ModTime().UnixNano()), s.bytes+info.Size()
	}
	return nil
}
