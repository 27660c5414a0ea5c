package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// testMakefile stands in for an hour of tests and builds. Its package records the tag that a build would see.
const testMakefile = `ci:
	@$(DURING_CI)
package:
	@git describe --exact-match > dist
	@$(DURING_PACKAGE)
`

// repository is a temporary git repository in the working directory.
type repository struct{ *testing.T }

// newRepository returns a repository that lacks only soak results for the release of 1.2.3. Its commit is from January 1.
func newRepository(t *testing.T) repository {
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_CONFIG_SYSTEM", os.DevNull)
	t.Setenv("MAKEFLAGS", "")
	r := repository{t}
	r.git("init", "--initial-branch=main")
	r.git("config", "user.name", "maintainer")
	r.git("config", "user.email", "maintainer@example.com")
	r.write(".gitignore", "/.tools/\n/dist\n")
	r.write("Makefile", testMakefile)
	r.write(versionFile, "1.2.3\n")
	r.write(changelogFile, "# Changelog\n\n## 1.2.3 (2026-01-20)\n")
	r.write(resultsFile, "")
	r.commit(1, "start")
	return r
}

// january has a fraction of a second and a time zone, both of which a trailer omits.
func january(day int) time.Time {
	return time.Date(2026, 1, day, 13, 0, 0, 500, time.FixedZone("", 3600))
}

func (r repository) git(arguments ...string) string {
	r.Helper()
	output, err := git(arguments...)
	if err != nil {
		r.Fatal(err)
	}
	return output
}

func (r repository) write(path, content string) {
	r.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		r.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		r.Fatal(err)
	}
}

func (r repository) commit(day int, message string) {
	r.Helper()
	r.Setenv("GIT_COMMITTER_DATE", january(day).Format(time.RFC3339))
	r.git("add", ".")
	r.git("commit", "--allow-empty", "--message", message)
}

// record adds a local result for the current checkout.
func (r repository) record(day int, name string, o outcome) {
	r.Helper()
	if err := appendResult(resultsFile, result{Job: name, Commit: commit(), Start: january(day), Seconds: 7, Outcome: o}); err != nil {
		r.Fatal(err)
	}
}

// soak runs the program with a table of one-minute jobs, and returns its output followed by its error.
func (r repository) soak(names string, opts options) string {
	var all []job
	for name := range strings.FieldsSeq(names) {
		all = append(all, job{name: name, minutes: 1})
	}
	var output strings.Builder
	if err := run(r.Context(), &output, all, opts); err != nil {
		output.WriteString("error: " + err.Error())
	}
	return output.String()
}

// expect checks that output contains each part. It treats runs of white space as one space.
func (r repository) expect(output string, parts ...string) {
	r.Helper()
	for _, part := range parts {
		if !strings.Contains(strings.Join(strings.Fields(output), " "), part) {
			r.Errorf("the output lacks %q:\n%s", part, output)
		}
	}
}

func TestResultsTravelInCommitMessages(t *testing.T) {
	r := newRepository(t)
	tested := commit()
	r.record(2, "a", outcomeFailed)
	for _, name := range []string{"a", "b", "deleted"} {
		r.record(4, name, outcomePassed)
	}
	trailers := r.soak("a b c", options{trailers: true})
	want := "Soak: a failed " + tested + " 2026-01-02T12:00:00Z 7s\n" +
		"Soak: a passed " + tested + " 2026-01-04T12:00:00Z 7s\n" +
		"Soak: b passed " + tested + " 2026-01-04T12:00:00Z 7s\n"
	if trailers != want {
		t.Fatalf("got the trailers\n%swant\n%s", trailers, want)
	}
	r.commit(5, "record\n\n"+trailers+"\nSoak: c passed "+tested+" yesterday 7s")
	if again := r.soak("a b c", options{trailers: true}); again != "" {
		t.Errorf("committed results are printed again:\n%s", again)
	}
	r.commit(6, "record an earlier result\n\nSoak: a failed "+tested+" 2026-01-03T12:00:00Z 7s")

	clone := t.TempDir()
	r.git("clone", ".", clone)
	t.Chdir(clone)
	r.write(resultsFile, "")
	r.record(3, "a", outcomeSkipped)
	r.record(7, "b", outcomeFailed)
	r.expect(r.soak("a b c", options{list: true}), "a 1 min passed 7s "+tested+" 2 2026-01-04", "b 1 min failed 7s "+commit()+" 0 ", "c 1 min never ran")
	r.write(resultsFile, "")
	r.expect(r.soak("a b c", options{list: true, budget: time.Minute}), "CONTENTS c 1 min")
}

func TestFailureFromALogBeatsAPassFromTheFuture(t *testing.T) {
	r := newRepository(t)
	r.commit(2, "record\n\nSoak: a passed "+commit()+" 2026-01-09T12:00:00Z 7s")
	r.commit(10, "record\n\n2026-01-03T16:00:00.0000000Z Soak: a failed "+commit()+" 2026-01-03T12:00:00Z 7s")
	r.expect(r.soak("a", options{checkRelease: true}), "soak jobs: failed")
}

func TestShallowCloneIsNotReleased(t *testing.T) {
	r := newRepository(t)
	r.commit(2, "second")
	clone := t.TempDir()
	r.git("clone", "--no-local", "--depth=1", ".", clone)
	t.Chdir(clone)
	r.write(resultsFile, "")
	r.expect(r.soak("a", options{checkRelease: true}), "git fetch --unshallow")
}

func TestReleaseListsEveryReasonToRefuse(t *testing.T) {
	r := newRepository(t)
	r.record(16, "old", outcomePassed)
	r.git("switch", "--create", "other")
	r.commit(2, "never merged")
	r.record(16, "unmerged", outcomePassed)
	r.git("switch", "main")
	r.commit(2, "just recent enough")
	r.record(2, "good", outcomePassed)
	r.record(2, "broken", outcomePassed)
	r.record(3, "broken", outcomeFailed)
	r.record(3, "root", outcomeSkipped)
	r.write(changelogFile, "# Changelog\n\n## 1.2.3 (unreleased)\n\n## 1.2.2 (2025-01-01)\n")
	r.commit(16, "record\n\nSoak: rebased passed 0123456789 2026-01-16T12:00:00Z 7s")
	r.git("tag", "v1.2.3")
	r.write("untracked.go", "")
	r.record(16, "edited", outcomePassed)

	const want = `error: cannot release 1.2.3:
  working tree: has uncommitted changes; commit or remove the files that 'git status' lists
  CHANGELOG.md: the release has no valid date; start the first section with '## 1.2.3 (YYYY-MM-DD)'
  tag v1.2.3: already exists; raise cmd/weir/VERSION, or run 'git tag -d v1.2.3' if it was never pushed
  soak jobs: failed; fix the cause, and run 'test/soak broken'
  soak jobs: never ran; run 'test/soak new'
  soak jobs: over 14 days behind HEAD; run 'test/soak old'
  soak jobs: ran outside HEAD's history; run 'test/soak unmerged rebased'
  soak jobs: ran with uncommitted changes; run 'test/soak edited'
  soak jobs: skipped; run 'test/soak root' with the programs and privileges that their logs name`
	for _, opts := range []options{{release: true}, {checkRelease: true}} {
		if got := r.soak("old unmerged rebased good broken root edited new", opts); got != want {
			t.Errorf("%+v: got\n%s\nwant\n%s", opts, got, want)
		}
	}
	r.expect(r.soak("good new", options{release: true, names: []string{"good"}}), "error: a release needs every job")
}

func TestCoreJobMustPassOnTheReleasedCode(t *testing.T) {
	r := newRepository(t)
	r.record(2, "simulator", outcomePassed)
	r.record(2, "other", outcomePassed)
	for _, path := range []string{"README.md", "docs/a.png", "worker/DESIGN.md", "worker/a_test.go", "worker/testdata/a.py", "test/a.go"} {
		r.write(path, "changed")
	}
	r.commit(3, "change no code that ships")
	r.expect(r.soak("simulator other", options{checkRelease: true}), "1.2.3 can be released")

	for i, path := range []string{"worker/a.go", "go.mod", "python/weir/a.py", "web/dist/a.js", "deploy/helm/weir/values.yaml"} {
		r.write(path, "changed")
		r.commit(4+i, "change the product")
		r.expect(r.soak("simulator other", options{checkRelease: true}), "ran before the product changed; run 'test/soak simulator'")
		r.record(4+i, "simulator", outcomePassed)
		r.expect(r.soak("simulator other", options{checkRelease: true}), "1.2.3 can be released")
	}
}

func TestReleaseListsTheFailuresThatAPassReplaced(t *testing.T) {
	r := newRepository(t)
	r.record(2, "a", outcomeFailed) // It is too old.
	r.commit(10, "later")
	failed := commit()
	r.record(11, "a", outcomeFailed)
	r.record(12, "a", outcomePassed)
	r.commit(20, "record\n\n"+r.soak("a", options{trailers: true}))
	r.write(resultsFile, "")

	want := "Each needs a known cause: Soak: a failed " + failed + " 2026-01-11T12:00:00Z 7s"
	r.expect(r.soak("a", options{release: true}), want, "Tagged v1.2.3")
	r.expect(r.git("cat-file", "tag", "v1.2.3"), want)
}

func TestCoreNamesJobs(t *testing.T) {
	if _, err := selectJobs(jobs, core, 0, nil); err != nil {
		t.Error(err)
	}
}

func TestReleaseTagsWhatItPackages(t *testing.T) {
	r := newRepository(t)
	r.record(2, "a", outcomePassed)
	r.commit(3, "record\n\n"+r.soak("a b", options{trailers: true}))
	r.write(resultsFile, "")
	r.record(4, "b", outcomePassed)
	r.expect(r.soak("a b", options{checkRelease: true}), "a 1 min passed")
	r.expect(r.soak("a b", options{release: true}), "Tagged v1.2.3")
	r.expect(r.git("cat-file", "tag", "v1.2.3"), "object "+r.git("rev-parse", "HEAD"), "Soak: a passed", "Soak: b passed")
	if built, err := os.ReadFile("dist"); string(built) != "v1.2.3\n" {
		t.Errorf("the packages were built from %q, %v; want the tag", built, err)
	}
}

func TestFailedReleaseLeavesNoTag(t *testing.T) {
	for _, test := range []struct{ name, variable, command, want string }{
		{"failed check", "DURING_CI", "false", "error: make ci:"},
		{"failed build", "DURING_PACKAGE", "false", "error: make package:"},
		{"new commit", "DURING_CI", "git commit --allow-empty --message later", "changed during 'make ci'"},
		{"edited file", "DURING_PACKAGE", "echo >> CHANGELOG.md", "changed during 'make package'"},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := newRepository(t)
			r.record(2, "a", outcomePassed)
			t.Setenv(test.variable, test.command)
			r.expect(r.soak("a", options{release: true}), test.want)
			if tags := r.git("tag"); tags != "" {
				t.Errorf("the tag %s remains", tags)
			}
		})
	}
}
