package agent

import (
	"slices"
	"testing"
)

func TestThrottleSysmonKeepsOtherSettings(t *testing.T) {
	for input, want := range map[string]string{
		"":                     "GODEBUG=" + sysmonSetting,
		"GODEBUG=":             "GODEBUG=" + sysmonSetting,
		"GODEBUG=cpu.fma=off":  "GODEBUG=" + sysmonSetting + ",cpu.fma=off",
		"GODEBUG=schedtrace=9": "GODEBUG=" + sysmonSetting + ",schedtrace=9",
	} {
		if got := ThrottleSysmon([]string{input, "HOME=/root"}); len(got) != 3 || got[2] != want {
			t.Errorf("with %q the last variable is %q, want %q", input, got[len(got)-1], want)
		}
	}
	if got := ThrottleSysmon(nil); !slices.Equal(got, []string{"GODEBUG=" + sysmonSetting}) {
		t.Errorf("without variables: %q", got)
	}
}
