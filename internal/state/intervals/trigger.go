package intervals

import (
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/state/access"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// Trigger is an event that can fire schedules: a new version, a moved alias or a succeeded run.
type Trigger struct {
	Kind, Name string // Kind is one of the kinds of package access
	Version    uint64
	Alias      string // empty for a new version
}

func (t Trigger) String() string {
	switch {
	case t.Kind == access.KindRun:
		return fmt.Sprintf("run %d of %s", t.Version, t.Name)
	case t.Alias != "":
		return fmt.Sprintf("%s %s@%s, which is version %d now", access.KindNouns[t.Kind], t.Name, t.Alias, t.Version)
	}
	return fmt.Sprintf("%s %s@%d", access.KindNouns[t.Kind], t.Name, t.Version)
}

// Matches reports whether a start condition of a schedule matches the trigger.
func (t Trigger) Matches(start *weirv1.Start) bool {
	triggerName := map[string]string{access.KindData: start.GetData(), access.KindModel: start.GetModel(), access.KindRun: start.GetRun()}[t.Kind]
	name, alias, _ := strings.Cut(triggerName, "@")
	if alias == workflow.Latest {
		alias = ""
	}
	return triggerName != "" && name == t.Name && alias == t.Alias
}

// FollowsRunsOf reports whether the runs of the named workflow trigger a schedule.
func FollowsRunsOf(s *weirv1.Schedule, name string) bool {
	return slices.ContainsFunc(s.Starts, Trigger{Kind: access.KindRun, Name: name}.Matches)
}

// EqualStarts reports whether two lists of start conditions are equal.
func EqualStarts(a, b []*weirv1.Start) bool {
	return slices.EqualFunc(a, b, func(a, b *weirv1.Start) bool { return proto.Equal(a, b) })
}
