package fork

import (
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/weir-ml/weir/training/settings"
	"github.com/weir-ml/weir/workflow"
)

func TestReleasedFormatsKeepTheirTables(t *testing.T) {
	for logFormat, want := range map[uint32]string{8: "b9b87d7b52a7555d", 9: "0e6e84c2f72fcad1", 10: "0e6e84c2f72fcad1", 11: "e12c47e4d4272464"} {
		digest := sha256.Sum256(fmt.Append(nil, frozenFor(logFormat)))
		if got := fmt.Sprintf("%x", digest[:8]); got != want {
			t.Errorf("the table of log format %d has digest %s, want %s; restore it, and append one for the open format", logFormat, got, want)
		}
	}
}

func TestNewestFrozenTableMatchesTheSettings(t *testing.T) {
	const fix = "give the open log format an entry in frozenTables"
	newest := frozenFor(math.MaxUint32)
	for _, s := range settings.All() {
		got := settings.StartsOver
		if newest.alwaysResumes(s.Name) {
			got = settings.Resumes
		} else if slices.Contains(newest.mayResume, s.Name) {
			got = settings.MayResume
		}
		if got != s.InRetry {
			t.Errorf("a retry does not treat %s as its row states; %s", s.Name, fix)
		}
	}
	for _, operator := range []string{"train", "replicate"} {
		for _, s := range workflow.OperatorNamed(operator).Settings.Settings {
			isUnset := s.Default == nil && (s.Optional || s.Type.Kind != workflow.Object)
			if newest.isUnsetByDefault(operator, s.Name) != isUnset {
				t.Errorf("%s.%s is new, or has gained or lost a default; %s", operator, s.Name, fix)
			}
		}
	}
}

func TestAffectingIgnoresTheDefaultsOfTheBinary(t *testing.T) {
	all := workflow.OperatorNamed("train").Settings.Settings
	clipNorm := &all[slices.IndexFunc(all, func(s workflow.Setting) bool { return s.Name == "clip_norm" })]
	original := *clipNorm
	t.Cleanup(func() { *clipNorm = original })
	clipNorm.Default = 1.0
	if got := Affecting(8, 5, "train", `{}`, `{"clip_norm": 2}`, 100); !slices.Equal(got, []string{"clip_norm"}) {
		t.Errorf("with a new default, the affecting settings are %v, want clip_norm", got)
	}
}
