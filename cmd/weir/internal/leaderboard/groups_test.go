package leaderboard

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/weir-ml/weir/dataloader"
)

func TestGroupScoreSeparatesSignalFromNoise(t *testing.T) {
	for name, c := range map[string]struct {
		predict string
		label   func(x, noise, groupNoise float64) any
		isClear bool
	}{
		"two classes":    {"class", func(x, noise, _ float64) any { return x+noise > 0 }, true},
		"three classes":  {"class", func(x, noise, _ float64) any { return min(max(int(x+noise+1.5), 0), 2) }, true},
		"a number":       {"number", func(x, noise, _ float64) any { return x + noise }, true},
		"noise":          {"class", func(_, noise, _ float64) any { return noise > 0 }, false},
		"noise by group": {"number", func(_, _, groupNoise float64) any { return groupNoise }, false},
	} {
		random, content := rand.New(rand.NewPCG(1, 2)), []byte("school,size,x,y\n")
		for school := range 20 {
			size, groupNoise := random.Float64(), random.NormFloat64()
			for range 20 {
				x := random.NormFloat64()
				content = fmt.Appendf(content, "%d,%v,%v,%v\n", school, size, x, c.label(x, random.NormFloat64(), groupNoise))
			}
		}
		for _, e := range compareModels(t, content, dataloader.Description{Group: "school", Predict: c.predict}, "trees", "linear").Entries {
			if e.Model != "constant" && (e.GroupScore >= 3) != c.isClear {
				t.Errorf("%s, %s: the gain is %v standard errors", name, e.Model, e.GroupScore)
			}
		}
	}
}
