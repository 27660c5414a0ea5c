package main

import (
	"os/exec"
	"strings"
	"testing"
)

// The real crash depends on timing, so a script prints its messages.
func TestOnlyACrashOfTheRaceDetectorIsRetried(t *testing.T) {
	const (
		failedCheck = "ThreadSanitizer: CHECK failed: tsan_rtl.cpp:282\n"
		fault       = "SIGSEGV: segmentation violation\n"
		bubble      = "goroutine 0 gp=0x1 m=0 mp=0x2 [idle, synctest bubble 1]:\n"
	)
	t.Setenv("GOMAXPROCS", "2")
	for name, test := range map[string]struct {
		output    string
		isRetried bool
	}{
		"failed check":             {failedCheck, true},
		"fault in a bubble":        {fault + bubble, true},
		"fault without a bubble":   {fault, false},
		"nil pointer":              {"[signal " + fault + bubble, false},
		"race before the crash":    {"WARNING: DATA RACE\n" + failedCheck, false},
		"failure before the crash": {"--- FAIL: TestA\n" + failedCheck, false},
	} {
		t.Run(name, func(t *testing.T) {
			const script = `if [ "$GOMAXPROCS" = 1 ]; then echo retried; exit 3; fi; printf %s "$0" >&2; exit 2`
			command := exec.CommandContext(t.Context(), "../../race-exec", "sh", "-c", script, test.output)
			output, err := command.Output()
			want, wantCode := test.output, 2
			if test.isRetried {
				want, wantCode = "retried\n", 3
			}
			if command.ProcessState.ExitCode() != wantCode || !strings.HasSuffix(string(output), want) {
				t.Errorf("got %q, %v; want %q and exit code %d", output, err, want, wantCode)
			}
		})
	}
}
