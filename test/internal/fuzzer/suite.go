package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// retryTime is the time for a function that spent its whole share on the inputs that were already known.
const retryTime = 20 * time.Second

// timePerInput is the fuzzing time for which one generated input is kept. Go first replays the whole corpus, which takes about
// 50 ms per input in a large binary, so an unbounded corpus would soon leave no time for new inputs.
const timePerInput = 200 * time.Millisecond

var errNotFuzzed = errors.New("no new input was tried; the function is skipped, not built, or too slow for its corpus")

// suite is a package with fuzz functions.
type suite struct {
	importPath string
	functions  []string
	// These are the absolute paths of the source, the instrumented test binary and the generated inputs.
	dir, binary, corpus string
}

// check fuzzes a function, prints the result, and reports whether it passed.
func (s suite) check(function string, share time.Duration) bool {
	fmt.Println("=== FUZZ", s.importPath, function)
	output, err := s.fuzz(function, share)
	if errors.Is(err, errNotFuzzed) {
		output, err = s.fuzz(function, max(share, retryTime))
	}
	if err == nil {
		fmt.Print(strings.Join(progress.FindAllString(output, -1), ""))
		return true
	}
	fmt.Printf("%s--- FAIL: %s in %s: %v\n", output, function, s.importPath, err)
	match := savedInput.FindStringSubmatch(output)
	if match == nil {
		fmt.Printf("to reproduce: go test %s -run '^$' -fuzz '^%s$'\n", s.importPath, function)
		return false
	}
	if err := s.moveFinding(function, filepath.Join(s.dir, match[1])); err != nil {
		fmt.Println(err)
	}
	return false
}

// moveFinding moves a failing input out of the source tree, where it would keep later soak jobs from counting for a
// release. It also prints the input, because the checkout of a nightly run is discarded.
func (s suite) moveFinding(function, path string) error {
	input, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	name := filepath.Base(path)
	saved := s.binary + "." + name
	fmt.Printf("%s:\n%s", path, input)
	fmt.Printf("to reproduce: cp %q %q && go test %s -run %s/%s\n", saved, path, s.importPath, function, name)
	return os.Rename(path, saved)
}

func (s suite) fuzz(function string, duration time.Duration) (output string, err error) {
	if err := keepSample(filepath.Join(s.corpus, function), int(duration/timePerInput)); err != nil {
		return "", err
	}
	// Go minimizes every input that adds coverage, which can take the whole time.
	command := exec.Command(s.binary, "-test.run=^$", "-test.fuzz=^"+function+"$", "-test.fuzztime="+duration.String(),
		"-test.fuzzminimizetime=0s", "-test.fuzzcachedir="+s.corpus)
	command.Dir = s.dir
	combined, err := command.CombinedOutput()
	return string(combined), judge(string(combined), err)
}

// keepSample deletes random files from dir until at most n are left.
func keepSample(dir string, n int) error {
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	for _, i := range rand.Perm(len(files))[min(n, len(files)):] {
		if err := os.Remove(filepath.Join(dir, files[i].Name())); err != nil {
			return err
		}
	}
	return nil
}

var (
	progress   = regexp.MustCompile(`(?m)^fuzz: .* execs: .*\n`)
	savedInput = regexp.MustCompile(`Failing input written to (\S+)`)
	// Go's fuzzer can report the end of its own time as a failure, if it sees the deadline before the context of its
	// workers is canceled. A finding has more lines.
	onlyDeadline = regexp.MustCompile(`(?m)^--- FAIL: .*\n +context deadline exceeded\nFAIL\n`)
)

// judge returns nil if the output and the error of a test binary show that it fuzzed without a finding.
func judge(output string, err error) error {
	switch {
	case err != nil && !onlyDeadline.MatchString(output):
		return err
	case !strings.Contains(output, "now fuzzing"):
		return errNotFuzzed
	}
	return nil
}
