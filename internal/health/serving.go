package health

import (
	"fmt"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// LossWindow is how long a lost serving process is reported.
const LossWindow = time.Hour

// ServingLosses summarizes the processes that a pool or deployment has lost within LossWindow.
type ServingLosses struct {
	// Subject names what the processes serve, and Deployment is set if that is one deployment.
	Subject, Deployment string
	Count               int
	// Last describes the most recent loss, which happened at LastAt.
	Last   string
	LastAt time.Time
}

// ServingFindings returns a warning about lost serving processes, if there are any.
func ServingFindings(all []ServingLosses, now time.Time) []*weirv1.Finding {
	if len(all) == 0 {
		return nil
	}
	f := &weirv1.Finding{About: topicServing, State: Warning}
	var lines []string
	for _, losses := range all {
		lines = append(lines, fmt.Sprintf("%s: %s lost in the last hour; %v ago, %s",
			losses.Subject, humanize.Plural(losses.Count, "process was", "processes were"), now.Sub(losses.LastAt).Round(time.Second), losses.Last))
		if f.Command == "" && losses.Deployment != "" {
			f.Command = "weir deployment show " + losses.Deployment
		}
	}
	f.Text = joinTruncated(lines, "\n")
	return []*weirv1.Finding{f}
}
