package script

import (
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// These keep a verdict that quotes an audit below the 4096 bytes that the coordinators accept.
const (
	maxLostBytes = 2000
	maxTextRunes = 300
)

// restoreLine is the audit of a restore as a script writes it. weirv1.RestoreAudit describes the fields.
type restoreLine struct {
	Step     uint64   `json:"step"`
	Seconds  float64  `json:"seconds"`
	Lost     []string `json:"lost"`
	Obstacle string   `json:"obstacle"`
	Unusable bool     `json:"unusable"`
	// Unknown has the paths of state of which the audit cannot tell whether the restore lacks it.
	Unknown []string `json:"unknown"`
}

// audit returns the content of the line, bounded and without secrets.
func (l *restoreLine) audit(redact func(string) string) *weirv1.RestoreAudit {
	return &weirv1.RestoreAudit{
		Step: l.Step, Seconds: l.Seconds, Lost: boundPaths(l.Lost, redact),
		Obstacle: humanize.Truncate(redact(l.Obstacle), maxTextRunes), Unusable: l.Unusable,
	}
}

// boundPaths returns as many paths as fit in a verdict, without secrets.
func boundPaths(paths []string, redact func(string) string) (bounded []string) {
	numBytes := 0
	for _, path := range paths {
		path = humanize.Truncate(redact(path), maxTextRunes)
		numBytes += len(path) + len(", ")
		if numBytes > maxLostBytes {
			return append(bounded, "and more")
		}
		bounded = append(bounded, path)
	}
	return bounded
}
