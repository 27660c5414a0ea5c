package script

import (
	"path/filepath"
	"strconv"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// totalFile has the number of the step with which the script expects its loop to end.
const totalFile = "total"

// pace measures the mean speed since the first step of a process. It thus includes evaluations and saves, but not the setup.
type pace struct {
	first, last, reported uint64
	firstAt, lastAt       time.Time
}

func (p *pace) observe(step uint64, now time.Time) {
	if p.first == 0 {
		p.first, p.firstAt = step, now
	}
	if step > p.last {
		p.last, p.lastAt = step, now
	}
}

// reportProgress calls OnProgress if rank 0 has advanced since the last call.
func (f *Follower) reportProgress() {
	p := &f.pace
	if f.OnProgress == nil || p.last <= max(p.first, p.reported) {
		return
	}
	p.reported = p.last
	progress := &weirv1.Progress{Version: p.last, StepsPerSecond: float64(p.last-p.first) / p.lastAt.Sub(p.firstAt).Seconds()}
	content, _ := f.User.ReadFile(filepath.Join(f.Dir, totalFile), maxLineBytes) // Without the file, the total is unknown.
	if total, err := strconv.ParseUint(string(content), 10, 48); err == nil && total >= p.last {
		progress.TotalVersions = total
	}
	f.OnProgress(progress)
}
