package hang

import (
	"errors"
	"strings"
)

// Deadlock returns an error if a coordinator's log reports a deadlocked training job. That is a bug even if the job recovers.
func Deadlock(log string) error {
	for line := range strings.Lines(log) {
		if strings.Contains(line, "training job is deadlocked") {
			return errors.New(line)
		}
	}
	return nil
}
