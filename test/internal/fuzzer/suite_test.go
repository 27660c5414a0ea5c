package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
)

func TestJudge(t *testing.T) {
	const (
		baseline = "fuzz: elapsed: 0s, gathering baseline coverage: 0/2 completed\n"
		fuzzing  = "fuzz: elapsed: 0s, gathering baseline coverage: 2/2 completed, now fuzzing with 2 workers\n"
		deadline = "--- FAIL: FuzzParse (3.01s)\n    context deadline exceeded\n"
	)
	exit := errors.New("exit status 1")
	for name, c := range map[string]struct {
		output    string
		err, want error
	}{
		"no finding":                 {fuzzing + "PASS\n", nil, nil},
		"only known inputs":          {baseline + "PASS\n", nil, errNotFuzzed},
		"the fuzzer's own deadline":  {fuzzing + deadline + "FAIL\n", exit, nil},
		"a finding about a deadline": {fuzzing + deadline + "    Failing input written to testdata/fuzz/FuzzParse/01\nFAIL\n", exit, exit},
		"a crash without output":     {"", exit, exit},
	} {
		if got := judge(c.output, c.err); !errors.Is(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestCorpusIsBounded(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "corpus")
	if err := keepSample(dir, 2); err != nil {
		t.Errorf("before the first run: %v", err)
	}
	if err := os.CopyFS(dir, fstest.MapFS{"a": {}, "b": {}, "c": {}}); err != nil {
		t.Fatal(err)
	}
	for _, limit := range []int{5, 2} {
		if err := keepSample(dir, limit); err != nil {
			t.Fatal(err)
		}
		if files, _ := os.ReadDir(dir); len(files) != min(limit, 3) {
			t.Errorf("with a limit of %d, %d of 3 files are left", limit, len(files))
		}
	}
}
