package main

import (
	"errors"
	"testing"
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
