package route

import (
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestOnlyUndeployedVersionsMayOverflow(t *testing.T) {
	type marks struct{ undeployed, noProgram, onlyOverflow bool }
	for _, c := range []struct {
		name, version      string
		isolates, outdated bool
		want               marks
	}{
		{name: "digits", version: "2"}, // the current version
		{name: "digits", version: "9"}, // the candidate
		{name: "digits", version: "3", want: marks{true, true, false}},
		{name: "alone", version: "2", want: marks{true, true, false}},
		{name: "kept", version: "4", want: marks{true, true, true}},
		{name: "alone", version: "2", isolates: true, want: marks{true, false, false}},
		{name: "kept", version: "4", isolates: true, want: marks{true, true, false}},
		{name: "kept", version: "4", outdated: true},
	} {
		routes := table()
		routes.Doors = &weirv1.Doors{PoolSecrets: c.isolates}
		modelOf(routes, "kept").Versions[0].Runtime = "transformers"
		if !c.outdated {
			routes.Pools = slices.Insert(routes.Pools, 1, &weirv1.Pool{Name: Overflow})
		}
		target, err := Find(routes, c.name, c.version)
		got := marks{target.Version.GetUndeployed(), target.Version.GetNoProgram(), target.OnlyOverflow}
		if err != nil || got != c.want || target.OverflowVersion.GetNoProgram() {
			t.Errorf("%+v: got %+v, %v", c, got, err)
		}
	}
}
