package agent

import "strings"

// sysmonSetting keeps the Go runtime's monitor thread (runtime.sysmon) from polling every 20 µs after each idle period.
// Workers and parameter servers wait for each other in every training step, so they go idle thousands of times a
// second, and on a virtual machine each poll costs more than a small message. With schedtrace enabled, sysmon keeps
// polling every 10 ms instead. The value is the interval between trace lines in milliseconds, about 25 days.
const sysmonSetting = "schedtrace=2147483647"

// ThrottleSysmon adds a GODEBUG setting to environment that reduces the Go runtime's idle polling in a training or
// serving process.
func ThrottleSysmon(environment []string) []string {
	value := "GODEBUG=" + sysmonSetting
	for _, variable := range environment {
		if existing, ok := strings.CutPrefix(variable, "GODEBUG="); ok && existing != "" {
			value = "GODEBUG=" + sysmonSetting + "," + existing // later settings take precedence
		}
	}
	return append(environment, value)
}
