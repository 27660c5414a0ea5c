package tasklog

import (
	"strings"
	"testing"
)

func TestReasonLooksBehindLauncherReport(t *testing.T) {
	report := func(code string) string {
		return launcherError + " \n======\n  exitcode  : -15 (pid: 4)\nRoot Cause:\n  exitcode  : " + code + "\n======\n"
	}
	const ranks = "[rank2]: KeyError: 1\n[rank2]: ValueError: bad\n[rank0]: RuntimeError: closed\n"
	for log, want := range map[string]string{
		"KeyError: 1\nbye\n\n": "bye",
		"KeyError: 1\n    full_key: a\n\nSet HYDRA_FULL_ERROR=1 for more.": "KeyError: 1",
		"KeyError: 1\n 10%|#  | 1/10\nwandb: done\n[rank0]:[W102 x.cpp] y": "KeyError: 1",
		ranks + report("1"):                "[rank2]: ValueError: bad",
		"ImportError: x\n" + report("1"):   "ImportError: x",
		ranks + report("-9  (SIGKILL)"):    "a rank exited with code -9 (SIGKILL)",
		ranks + report("1") + "disk: full": "disk: full",
	} {
		var r reason
		for line := range strings.SplitSeq(log, "\n") {
			r.add(line)
		}
		if r.last != want {
			t.Errorf("%q: got %q, want %q", log, r.last, want)
		}
	}
}
