package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	versionFile   = "cmd/weir/VERSION"
	changelogFile = "CHANGELOG.md"
)

// candidate is a checkout that is to be released.
type candidate struct {
	version, commit, changelog string
	isTagged, isShallow        bool
	committed                  time.Time
}

func (c candidate) tag() string { return "v" + c.version }

func readCandidate() (candidate, error) {
	version, err := os.ReadFile(versionFile)
	if err != nil {
		return candidate{}, err
	}
	changelog, err := os.ReadFile(changelogFile)
	if err != nil {
		return candidate{}, err
	}
	c := candidate{version: strings.TrimSpace(string(version)), commit: commit(), changelog: string(changelog)}
	tags, err := git("tag", "--list", c.tag())
	if err != nil {
		return candidate{}, err
	}
	seconds, err := commitSeconds("HEAD")
	if err != nil {
		return candidate{}, err
	}
	c.committed = time.Unix(int64(seconds), 0)
	shallow, err := git("rev-parse", "--is-shallow-repository")
	c.isTagged, c.isShallow = tags != "", shallow == "true"
	return c, err
}

// isDated reports whether the first section of the changelog has the version and a date.
func (c candidate) isDated() bool {
	_, section, _ := strings.Cut(c.changelog, "\n## ")
	heading, _, _ := strings.Cut(section, "\n")
	version, date, _ := strings.Cut(heading, " ")
	_, err := time.Parse("("+time.DateOnly+")", date)
	return version == c.version && err == nil
}

// problems returns every reason to refuse the release, each with its fix.
func (c candidate) problems(all []job, s status) (problems []string) {
	if strings.HasSuffix(c.commit, dirtySuffix) {
		problems = append(problems, "working tree: has uncommitted changes; commit or remove the files that 'git status' lists")
	}
	if !c.isDated() {
		fix := fmt.Sprintf("start the first section with '## %s (YYYY-MM-DD)'", c.version)
		problems = append(problems, fmt.Sprintf("%s: the release has no valid date; %s", changelogFile, fix))
	}
	if c.isTagged {
		fix := fmt.Sprintf("raise %s, or run 'git tag -d %s' if it was never pushed", versionFile, c.tag())
		problems = append(problems, fmt.Sprintf("tag %s: already exists; %s", c.tag(), fix))
	}
	if c.isShallow {
		return append(problems, "soak jobs: a shallow clone lacks their results; run 'git fetch --unshallow'")
	}
	byVerdict := make(map[string][]string)
	for _, j := range all {
		if verdict, counts := s.verdict(j); !counts {
			byVerdict[verdict] = append(byVerdict[verdict], j.name)
		}
	}
	for _, verdict := range slices.Sorted(maps.Keys(byVerdict)) {
		fix := fmt.Sprintf("run 'test/soak %s'", strings.Join(byVerdict[verdict], " "))
		switch outcome(verdict) {
		case outcomeFailed:
			fix = "fix the cause, and " + fix
		case outcomeUnfinished:
			fix += " with a higher --limit, or find the hang in their logs"
		case outcomeSkipped:
			fix += " with the programs and privileges that their logs name"
		}
		problems = append(problems, fmt.Sprintf("soak jobs: %s; %s", verdict, fix))
	}
	return problems
}

// checkRelease returns the checkout if it may be released, and prints the results on which that rests.
func checkRelease(w io.Writer, all []job, s status) (candidate, error) {
	c, err := readCandidate()
	if err != nil {
		return candidate{}, err
	}
	if problems := c.problems(all, s); len(problems) > 0 {
		return candidate{}, fmt.Errorf("cannot release %s:\n  %s", c.version, strings.Join(problems, "\n  "))
	}
	if err := printJobs(w, all, s); err != nil {
		return candidate{}, err
	}
	_, err = io.WriteString(w, c.describeReplacedFailures(all, s))
	return c, err
}

// describeReplacedFailures lists the failures of the period whose passes count. A later pass does not show that a bug is fixed.
func (c candidate) describeReplacedFailures(all []job, s status) string {
	replaced := resultsOf(all, s.replacedFailures(c.committed.Add(-maxAge)))
	if len(replaced) == 0 {
		return ""
	}
	return "\nA later pass has replaced these failures. Each needs a known cause:\n" + formatTrailers(replaced)
}

// release checks, tags and packages HEAD. It pushes nothing, and leaves no tag if it fails.
func release(ctx context.Context, w io.Writer, all []job, s status) error {
	c, err := checkRelease(w, all, s)
	if err != nil {
		return err
	}
	if err := c.runTarget(ctx, w, "ci"); err != nil {
		return err
	}
	// The tag precedes the packages, because a binary from an untagged commit appends that commit to its version.
	passes := formatTrailers(resultsOf(all, slices.Collect(maps.Values(s.latest))))
	message := fmt.Sprintf("Weir %s\n\n%s%s", c.version, passes, c.describeReplacedFailures(all, s))
	if _, err := git("tag", "--annotate", "--message", message, c.tag(), c.commit); err != nil {
		return err
	}
	if err := c.runTarget(ctx, w, "package"); err != nil {
		_, deleteErr := git("tag", "--delete", c.tag())
		return errors.Join(err, deleteErr)
	}
	_, err = fmt.Fprintf(w, "Tagged %[1]s; its packages are in dist/. To publish it, run: git push --atomic origin HEAD %[1]s\n", c.tag())
	return err
}

// runTarget runs a target of the Makefile, and verifies that the checkout is still the candidate afterward.
func (c candidate) runTarget(ctx context.Context, w io.Writer, target string) error {
	command := exec.CommandContext(ctx, "make", target, "CI=true") // A missing tool then fails instead of being skipped.
	command.Stdout, command.Stderr = w, w
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) } // make passes it on to its children.
	if err := command.Run(); err != nil {
		return fmt.Errorf("make %s: %w; fix the cause, and run 'make release' again", target, err)
	}
	if commit() != c.commit {
		return fmt.Errorf("working tree: changed during 'make %s'; check 'git status', and run 'make release' again", target)
	}
	return nil
}
