package script

import (
	"bufio"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/job/exact"
	"github.com/weir-ml/weir/job/hyperparams"
	"github.com/weir-ml/weir/job/journal"
)

const (
	pollInterval = 100 * time.Millisecond
	// Entries are stored after the running time divided by flushDivisor, within these bounds. A lost node takes the later
	// entries with it.
	minFlushInterval, maxFlushInterval = 500 * time.Millisecond, 10 * time.Second
	flushDivisor                       = 100
	// These bound what a command can make the agent hold.
	maxLineBytes, maxLocalRanks, maxExceptionBytes = 4096, 256, 64

	noSteps = "nothing was verified, because rank 0 never stepped a PyTorch optimizer"
)

// Follower stores and verifies the journals of one process of a command. It is not safe for concurrent use.
type Follower struct {
	// Dir is the directory of Plan.Install.
	Dir  string
	User *uid.User
	// Journal is the template for the journal of each rank.
	Journal journal.Journal
	// IsRestart is set if the command has run before, and Commit is the number of the commit that was restored.
	IsRestart bool
	Commit    *uint64
	// IsInexact is set if the step is already not exact.
	IsInexact bool
	// These are passed to journal.Verifier.
	RevisedUpTo       uint64
	JudgesDifferences bool
	// Redact removes secrets from a string.
	Redact func(string) string
	// Report receives all warnings, incomplete restores and differences, and the other verdicts of rank 0.
	Report func(*weirv1.JournalFinding)
	// OnProgress, if not nil, receives the progress of rank 0.
	OnProgress func(*weirv1.Progress)
	// OnHyperparameters, if not nil, receives the hyperparameters after each change. It is called again if it fails.
	OnHyperparameters func(context.Context, hyperparams.Record) error

	ranks    map[uint32]*rank
	offsets  map[string]int64 // of the first unread line, by file name
	hasSteps bool
	restored uint64
	refusal  string
	pace     pace

	hyperparameters    hyperparams.Record
	hasUnreportedValue bool
}

type rank struct {
	journal  journal.Journal
	verifier journal.Verifier
	lastStep uint64
}

// Run follows the journals until ctx is canceled.
func (f *Follower) Run(ctx context.Context) {
	start := time.Now()
	for flushedAt := start; wait.Sleep(ctx, pollInterval); {
		err := f.read(ctx)
		if r := f.ranks[0]; r != nil {
			f.pace.observe(r.lastStep, time.Now())
		}
		if time.Since(flushedAt) >= min(max(minFlushInterval, time.Since(start)/flushDivisor), maxFlushInterval) {
			err = errors.Join(err, f.flush(ctx), f.reportHyperparameters(ctx))
			f.reportProgress()
			flushedAt = time.Now()
		}
		if err != nil { // The next round continues where this one failed.
			wait.Sleep(ctx, time.Second)
		}
	}
}

// Finish processes the rest of the journals after the process has exited. expectsSteps requests a warning if they are empty.
func (f *Follower) Finish(ctx context.Context, expectsSteps bool) {
	err := errors.Join(f.read(ctx), f.flush(ctx))
	for _, r := range f.ranks {
		r.verifier.Close()
	}
	if err := f.reportHyperparameters(ctx); err != nil {
		f.warn(fmt.Sprintf("the hyperparameters were not recorded: %v", err))
	}
	switch {
	case err != nil:
		f.warn(fmt.Sprintf("the last steps were not verified or recorded: %v", err))
	case expectsSteps && !f.hasSteps && f.offsets[warningsFile] > 0: // Only a script with Weir's hooks writes warnings.
		f.warn(noSteps)
	case expectsSteps && !f.hasSteps:
		f.warn(noSteps + "; if it did, use Python 3.10 or later, and keep PYTHONPATH")
	}
}

// LastStep returns the highest step in the journals, or 0.
func (f *Follower) LastStep() (step uint64) {
	for _, r := range f.ranks {
		step = max(step, r.lastStep)
	}
	return step
}

// RestoredStep returns the step of the checkpoint that Weir has restored, or 0.
func (f *Follower) RestoredStep() uint64 { return f.restored }

// Refusal returns why the step must fail, as when the new code of a fork cannot continue or the saved model is NaN, or "".
func (f *Follower) Refusal() string { return f.refusal }

// Exception returns the value of weirv1.Exit.exception.
func (f *Follower) Exception() string {
	content, _ := f.User.ReadFile(filepath.Join(f.Dir, exceptionFile), maxExceptionBytes) // Most failures leave no such file.
	return hex.EncodeToString(content)
}

func (f *Follower) warn(message string) {
	f.Report(&weirv1.JournalFinding{Kind: weirv1.FindingKind_FINDING_KIND_WARNING, Message: message})
}

func (f *Follower) flush(ctx context.Context) (err error) {
	for _, r := range f.ranks {
		err = errors.Join(err, r.journal.Flush(ctx))
	}
	return err
}

// read processes the lines that the command has appended to its files.
func (f *Follower) read(ctx context.Context) error {
	if f.ranks == nil {
		f.ranks, f.offsets = make(map[uint32]*rank), make(map[string]int64)
	}
	var files []os.DirEntry
	err := f.User.Do(func() (err error) {
		files, err = os.ReadDir(f.Dir)
		return err
	})
	for _, file := range files {
		if file.Name() == warningsFile {
			err = errors.Join(err, f.readLines(warningsFile, f.handleWarning))
		} else if file.Name() == parametersFile {
			err = errors.Join(err, f.readLines(parametersFile, f.handleParameter))
		} else if r := f.rankOf(file.Name()); r != nil {
			err = errors.Join(err, f.readLines(file.Name(), func(line []byte) error { return f.handleEntry(ctx, r, line) }))
		}
	}
	return err
}

// rankOf returns the rank whose journal has a file name, or nil for another file.
func (f *Follower) rankOf(name string) *rank {
	digits, isJournal := strings.CutSuffix(name, journalSuffix)
	parsed, err := strconv.ParseUint(digits, 10, 32)
	number := uint32(parsed)
	if !isJournal || err != nil {
		return nil
	}
	if f.ranks[number] != nil || len(f.ranks) == maxLocalRanks {
		return f.ranks[number]
	}
	r := &rank{journal: f.Journal}
	r.journal.Rank = number
	r.verifier = journal.Verifier{Record: &r.journal, IsRestart: f.IsRestart, IsInexact: f.IsInexact, Report: func(verdict *weirv1.JournalFinding) {
		if number == 0 || exact.IsGap(verdict) {
			f.Report(verdict)
		}
	}}
	r.verifier.RevisedUpTo, r.verifier.JudgesDifferences = f.RevisedUpTo, f.JudgesDifferences
	f.ranks[number] = r
	return r
}

// readLines passes the new complete lines of a file to handle. A line for which it fails is passed again by the next call.
func (f *Follower) readLines(name string, handle func(line []byte) error) error {
	file, err := f.User.OpenRegular(filepath.Join(f.Dir, name))
	if err != nil {
		return err
	}
	defer file.Close()
	const maxReadBytes = 64 << 20
	reader := bufio.NewReaderSize(io.NewSectionReader(file, f.offsets[name], maxReadBytes), maxLineBytes)
	for {
		line, err := reader.ReadSlice('\n')
		if err == nil {
			err = handle(line)
		}
		if err == io.EOF {
			return nil
		}
		if err != nil && err != bufio.ErrBufferFull { // A line that is too long is skipped.
			return err
		}
		f.offsets[name] += int64(len(line))
	}
}

func (f *Follower) handleWarning(line []byte) error {
	var message string
	if json.Unmarshal(line, &message) == nil {
		f.warn(message)
	}
	return nil
}

func (f *Follower) handleEntry(ctx context.Context, r *rank, line []byte) error {
	var parsed struct {
		journal.Entry
		Restore *restoreLine `json:"restore"`
		Refusal string       `json:"refusal"`
	}
	err := json.Unmarshal(line, &parsed)
	e := parsed.Entry
	e.Nondeterminism = humanize.Truncate(e.Nondeterminism, maxTextRunes)
	switch {
	case err == nil && parsed.Refusal != "":
		f.refusal = f.Redact(parsed.Refusal)
		return nil
	case err == nil && parsed.Restore != nil:
		f.restored = parsed.Restore.Step
		r.verifier.Restored(parsed.Restore.audit(f.Redact), boundPaths(parsed.Restore.Unknown, f.Redact))
		f.hasSteps = true // The checkpoint may be of the last step.
		return nil
	case err != nil, e.Step <= r.lastStep && r.lastStep > 0:
		f.warn("the journal has an invalid entry, so a step was not verified; do not write to $WEIR_JOURNAL")
		return nil
	case e.Step == 0:
		step, err := r.verifier.Locate(ctx, e, f.Commit)
		if err != nil {
			return err
		}
		return create(f.User, filepath.Join(f.Dir, fmt.Sprint(r.journal.Rank, stepSuffix)), fmt.Sprint(step))
	}
	if err := r.verifier.Observe(ctx, e); err != nil {
		return err
	}
	r.lastStep, f.hasSteps = e.Step, true
	return nil
}

// create writes a file atomically.
func create(user *uid.User, path, content string) error {
	return user.Do(func() error {
		file, err := os.CreateTemp(filepath.Dir(path), ".")
		if err != nil {
			return err
		}
		_, err = file.WriteString(content)
		if err = errors.Join(err, file.Close()); err != nil {
			return err
		}
		return os.Rename(file.Name(), path)
	})
}
