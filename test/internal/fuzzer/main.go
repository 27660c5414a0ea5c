// Command fuzzer runs every fuzz function of some packages for an equal share of a given time. 'go test -fuzz' runs only
// one function, and links the test binary each time. Run it in the root of the module:
//
//	go run ./test/internal/fuzzer -for 1m ./dataloader/...
//
// Each run continues from a random sample of the inputs that earlier ones found.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// binariesDir keeps the instrumented test binaries and their corpora. Go does not link a binary again while it is current.
const binariesDir = ".tools/fuzz"

func main() {
	total := flag.Duration("for", time.Minute, "time for all functions together; 0 only builds the test binaries")
	flag.Parse()
	if err := run(flag.Args(), *total); err != nil {
		fmt.Fprintln(os.Stderr, "fuzzer:", err)
		os.Exit(1)
	}
}

func run(patterns []string, total time.Duration) error {
	suites, err := discover(patterns)
	if err != nil {
		return err
	}
	numFunctions := 0
	for _, s := range suites {
		numFunctions += len(s.functions)
		if _, err := runGo("test", "-c", "-vet=off", "-fuzz=.", "-ldflags=-s -w", "-o", s.binary, s.importPath); err != nil {
			return err
		}
	}
	fmt.Printf("%d fuzz functions in %d packages\n", numFunctions, len(suites))
	if numFunctions == 0 {
		return fmt.Errorf("%s: no fuzz functions", strings.Join(patterns, " "))
	}
	if total <= 0 {
		return nil
	}
	numFailed := 0
	for _, s := range suites {
		for _, function := range s.functions {
			if !s.check(function, total/time.Duration(numFunctions)) {
				numFailed++
			}
		}
	}
	if numFailed > 0 {
		return fmt.Errorf("%d of %d functions failed", numFailed, numFunctions)
	}
	return nil
}

// runGo runs the go command and returns its standard output.
func runGo(arguments ...string) (string, error) {
	command := exec.Command("go", arguments...)
	command.Stderr = os.Stderr
	output, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w", strings.Join(arguments, " "), err)
	}
	return strings.TrimSpace(string(output)), nil
}

// discover returns a suite for each matching package that has fuzz functions. It is an error if there is none.
func discover(patterns []string) (suites []suite, err error) {
	list, err := runGo(append([]string{"list", "-find", "-f", "{{.ImportPath}} {{.Dir}}"}, patterns...)...)
	if err != nil {
		return nil, err
	}
	binaries, err := filepath.Abs(binariesDir)
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(list) {
		importPath, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
		functions, err := fuzzFunctions(dir)
		if err != nil {
			return nil, err
		}
		if len(functions) > 0 {
			suites = append(suites, suite{
				importPath: importPath, dir: dir, functions: functions,
				binary: filepath.Join(binaries, importPath+".test"), corpus: filepath.Join(binaries, importPath+".corpus"),
			})
		}
	}
	if len(suites) == 0 {
		return nil, errors.New("the packages have no fuzz functions; pass a pattern such as ./... instead")
	}
	return suites, nil
}

var declaration = regexp.MustCompile(`(?m)^func (Fuzz\w*)\(`)

// fuzzFunctions returns the fuzz functions of the package in dir. It ignores build constraints, so that a function that
// is not built fails instead of going unnoticed.
func fuzzFunctions(dir string) (functions []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		if !strings.HasSuffix(entry.Name(), "_test.go") {
			continue
		}
		source, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err != nil {
			return nil, err
		}
		for _, match := range declaration.FindAllSubmatch(source, -1) {
			functions = append(functions, string(match[1]))
		}
	}
	return functions, nil
}
