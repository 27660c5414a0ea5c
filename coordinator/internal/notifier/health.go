package notifier

import (
	"cmp"
	"fmt"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/health"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/outbox"
)

// A notification is reported as overdue once it has been pending for overdueAfter. A failed or dropped notification stays
// in the report until lostFor has passed.
const (
	overdueAfter = time.Minute
	lostFor      = 24 * time.Hour
)

// Findings returns one warning if any notifications are overdue or were recently lost, and otherwise none.
func Findings(statuses []outbox.Status, now time.Time) []*weirv1.Finding {
	var problems []string
	for _, s := range statuses {
		switch {
		case s.Oldest != nil && now.Sub(s.Oldest.Time.AsTime()) >= overdueAfter:
			problems = append(problems, fmt.Sprintf("a notification to %s has been pending for %s: %s",
				s.Destination, humanize.Duration(now.Sub(s.Oldest.Time.AsTime())), cmp.Or(s.Oldest.Error, "earlier notifications are delayed")))
		case s.Lost != nil && now.Sub(s.Lost.EndedAt.AsTime()) < lostFor:
			problems = append(problems, fmt.Sprintf("a notification to %s was not delivered: %s", s.Destination, s.Lost.Error))
		}
	}
	if len(problems) == 0 {
		return nil
	}
	text := problems[0]
	if len(problems) > 1 {
		text += " (" + humanize.Plural(len(problems)-1, "other destination has", "other destinations have") + " problems too)"
	}
	return []*weirv1.Finding{{State: health.Warning, About: "notifications", Text: text, Command: "weir notify log"}}
}
