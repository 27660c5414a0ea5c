package workflows

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/schedule"
)

func TestServerPlacementThatNoNodeAllowsIsReported(t *testing.T) {
	var nodes []schedule.Node
	for _, zone := range []string{"a", "b"} {
		nodes = append(nodes, schedule.Node{Record: &weirv1.Node{Labels: map[string]string{"zone": zone}}})
	}
	inZone := func(zone string) []*weirv1.Where { return []*weirv1.Where{{Label: "zone", Values: []string{zone}}} }
	for _, c := range []struct {
		servers *weirv1.TaskGroup
		want    string
		waits   bool
	}{
		{&weirv1.TaskGroup{Spread: "zone"}, "", false},
		{&weirv1.TaskGroup{Spread: "zoen"}, "do not differ in the label zoen", false},
		{&weirv1.TaskGroup{Spread: "zone", Where: inZone("a")}, "do not differ in the label zone", false},
		{&weirv1.TaskGroup{Where: inZone("c")}, "no ready node has the labels zone=c", true},
	} {
		warning, waits := checkLabels(&weirv1.Step{Name: "train", Groups: []*weirv1.TaskGroup{{}, c.servers}}, nodes)
		if !strings.Contains(warning, c.want) || (warning == "") != (c.want == "") || waits != c.waits {
			t.Errorf("%v: got %q and waits %v, want %q and %v", c.servers, warning, waits, c.want, c.waits)
		}
	}
}
