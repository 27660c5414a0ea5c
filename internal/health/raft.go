package health

import (
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// describeFollowers lists each follower's role in Raft's configuration and its lag, or returns "" if none are known.
func describeFollowers(coordinators []*weirv1.Coordinator) string {
	var followers []string
	for _, c := range coordinators {
		if c.GetLeader() || c.GetSuffrage() == "" {
			continue
		}
		lag := "lag not measured"
		if c.Lag != nil {
			lag = humanize.Plural(int(c.GetLag()), "entry", "entries") + " behind"
		}
		followers = append(followers, c.GetId()+" ("+c.GetSuffrage()+", "+lag+")")
	}
	return strings.Join(followers, ", ")
}
