// Package hang holds the time limit of tests that wait for real processes.
package hang

import "time"

// Timeout bounds a wait that is expected to succeed. It detects a hang, and asserts nothing about speed: the longest
// such wait takes under a minute on an idle machine, but other tests can slow it down several times.
const Timeout = 6 * time.Minute
