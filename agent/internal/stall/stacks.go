package stall

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/timescale"
)

const (
	// wakeDelay is how long a stopped process is left alone, so that the other ranks write their stacks before it runs.
	wakeDelay = 2 * time.Second
	// dumpTimeout bounds the wait for the stacks of one process. After one representative process per rank has been read,
	// readTimeout bounds the total wait for the remaining processes.
	dumpTimeout, readTimeout = time.Second, 2 * time.Second
	// A dump is complete when its file has not grown for settleTime.
	pollInterval, settleTime = 2 * time.Millisecond, 20 * time.Millisecond
	maxDumpBytes             = 256 << 10
	// A summary has the innermost frames, and then only frames of the user's code, up to maxFrames.
	innermostFrames, maxFrames = 3, 8
)

// StackReader reads the stacks of the Python interpreters among the processes of a command. Each of them appends its
// stacks to File when it receives SIGURG; see python/weir/startup/sitecustomize.py. No other process gets the signal.
type StackReader struct {
	File *os.File
	// PID is the command's process, or 0 if it is not a process of this machine.
	PID  int
	Rank uint32
	// Log receives the stacks of all threads, and Redact removes secrets from a summary.
	Log    io.Writer
	Redact func(string) string

	// dumpTimeout and settleTime replace the constants of the same names, unless they are 0.
	dumpTimeout, settleTime time.Duration
}

// Read logs all stacks, and returns a summary for each rank. A stopped process runs for a few milliseconds to write its
// stacks, and is then stopped again.
func (r StackReader) Read(ctx context.Context) (stacks []*weirv1.RankStack) {
	tree := processTree(r.PID)
	isPython := func(p proc) bool { return p.hasOpen(r.File.Name()) }
	ranks := representatives(tree, isPython)
	if slices.ContainsFunc(ranks, proc.isStopped) && !wait.Sleep(ctx, wakeDelay) {
		return nil
	}
	for _, p := range ranks {
		stack := &weirv1.RankStack{Rank: r.Rank, Stopped: p.isStopped()}
		if rank, err := strconv.ParseUint(p.rank, 10, 32); err == nil && p.worker != "" {
			stack.Rank = uint32(rank)
		}
		if isPython(p) {
			stack.Frames, stack.InCollective = summarize(r.Redact(r.dump(ctx, p)))
		}
		if stack.Frames == "" {
			stack.State = strings.ToValidUTF8(p.describe(), "?")
		}
		stacks = append(stacks, stack)
	}
	ctx, cancel := context.WithTimeout(ctx, timescale.Of(readTimeout))
	defer cancel()
	for _, p := range tree {
		if ctx.Err() == nil && !slices.Contains(ranks, p) && isPython(p) {
			r.dump(ctx, p)
		}
	}
	return stacks
}

// representatives returns one process for each worker of torchrun, or a single process if torchrun is not used. It
// prefers a stopped process, and then the outermost Python interpreter. Running processes come first in the result.
func representatives(tree []proc, isPython func(proc) bool) (chosen []proc) {
	score := func(p proc) (n int) {
		if p.isStopped() {
			n += 2
		}
		if isPython(p) {
			n++
		}
		return n
	}
	hasWorkers := slices.ContainsFunc(tree, func(p proc) bool { return p.worker != "" })
	for _, p := range tree {
		switch i := slices.IndexFunc(chosen, func(other proc) bool { return other.worker == p.worker }); {
		case hasWorkers && p.worker == "": // the launcher
		case i < 0:
			chosen = append(chosen, p)
		case score(p) > score(chosen[i]):
			chosen[i] = p
		}
	}
	slices.SortStableFunc(chosen, func(a, b proc) int { return score(a)/2 - score(b)/2 })
	return chosen
}

// dump logs and returns the stacks of an interpreter. It returns "" if the interpreter does not respond.
func (r StackReader) dump(ctx context.Context, p proc) string {
	start, _ := r.File.Seek(0, io.SeekEnd) // cannot fail for a regular file
	p.signal(syscall.SIGURG)
	if p.state == 'T' {
		p.signal(syscall.SIGCONT)
	}
	end, grewAt := start, time.Time{}
	timeout := cmp.Or(r.dumpTimeout, timescale.Of(dumpTimeout))
	settle := cmp.Or(r.settleTime, settleTime)
	for began := time.Now(); time.Since(began) < timeout && wait.Sleep(ctx, pollInterval); {
		if size, _ := r.File.Seek(0, io.SeekEnd); size > end {
			end, grewAt = size, time.Now()
		} else if end > start && time.Since(grewAt) >= settle {
			break
		}
	}
	if p.state == 'T' {
		p.signal(syscall.SIGSTOP)
	}
	start = max(start, end-maxDumpBytes) // The main thread is last.
	content, _ := io.ReadAll(io.NewSectionReader(r.File, start, end-start))
	if len(content) > 0 {
		fmt.Fprintf(r.Log, "weir: the command is idle; stacks of process %d (%s):\n%s\n", p.pid, p.name, strings.TrimSpace(string(content)))
	}
	return string(content)
}

var framePattern = regexp.MustCompile(`^  File "(.*)", line (\d{1,9}|\?\?\?) in (.+)$`)

// summarize extracts the main thread's stack from a faulthandler dump and returns it as one line. It also reports whether
// the thread is in a collective operation. The backward pass counts as a collective operation, because it waits for the
// gradients of all ranks.
func summarize(dump string) (summary string, inCollective bool) {
	var frames []string
	depth := 0
	for line := range strings.SplitSeq(dump, "\n") {
		if strings.HasSuffix(line, "(most recent call first):") { // The main thread is last.
			frames, depth, inCollective = nil, 0, false
		}
		match := framePattern.FindStringSubmatch(line)
		if match == nil {
			continue
		}
		file, number, function := match[1], match[2], match[3]
		depth++
		if depth == 1 {
			inCollective = strings.Contains(file, "/torch/distributed/") || strings.Contains(file, "/torch/nn/parallel/") ||
				function == "_engine_run_backward" || function == "_average_in_rank_order"
		}
		isLibrary := strings.Contains(file, "-packages/") || strings.Contains(file, "/lib/python") || strings.HasPrefix(file, "<frozen")
		if len(frames) < maxFrames && (depth <= innermostFrames || !isLibrary) {
			frames = append(frames, fmt.Sprintf("%.60s (%.60s:%s)", function, path.Base(file), number))
		}
	}
	return strings.ToValidUTF8(strings.Join(frames, " < "), "?"), inCollective
}
