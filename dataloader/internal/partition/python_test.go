package partition

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

const compareWithScikitLearn = `
import json, sys
import numpy as np
from sklearn import model_selection as m

def counts(tests, y):
    return np.array([np.bincount(y[test], minlength=3) for test in tests])

def deviation(table):
    return np.abs(table / table.mean(axis=0) - 1).mean()

deviations = []
for case in json.load(sys.stdin):
    y, groups = np.array(case["strata"]), np.array(case["groups"])
    ours = lambda name: counts([np.array(case[name]) == fold for fold in range(5)], y)
    theirs = lambda splitter, *groups: counts([test for _, test in splitter.split(y, y, *groups)], y)
    assert (np.sort(ours("stratified"), axis=0) == np.sort(theirs(m.StratifiedKFold(5)), axis=0)).all()
    assert sorted(ours("plain").sum(axis=1)) == sorted(theirs(m.KFold(5)).sum(axis=1))
    held = counts([np.array(case["held"]) == 1], y)
    assert np.abs(held - theirs(m.StratifiedShuffleSplit(1, test_size=0.2, random_state=0))).max() <= 1
    deviations.append([
        deviation(ours("grouped").sum(axis=1)), deviation(theirs(m.GroupKFold(5), groups).sum(axis=1)),
        deviation(ours("both")), deviation(theirs(m.StratifiedGroupKFold(5), groups)),
    ])
grouped, their_grouped, both, their_both = np.mean(deviations, axis=0)
print(f"mean relative imbalance: grouped {grouped:.4f} ({their_grouped:.4f}), stratified {both:.4f} ({their_both:.4f})")
assert grouped <= their_grouped + 0.005 and both <= their_both + 0.005
`

// Without groups, the parts have the sizes that scikit-learn gives them. With groups, they are about as balanced.
func TestPythonPartsMatchScikitLearn(t *testing.T) {
	interpreter := python.With(t, "sklearn")
	random := rand.New(rand.NewPCG(1, 2))
	var cases []map[string][]int32
	for range 20 {
		n := 500 + random.IntN(500)
		var order, strata, groups []int32
		for _, record := range random.Perm(n) {
			group := int32(80 * random.Float64() * random.Float64()) // Sizes vary widely, and classes depend on the group.
			order, groups, strata = append(order, int32(record)), append(groups, group), append(strata, random.Int32N(group%3+1))
		}
		c := map[string][]int32{"strata": strata, "groups": groups}
		for name, parts := range map[string][]uint8{
			"plain":      Records{Count: n}.Folds(order, 5),
			"stratified": Records{Count: n, Strata: strata}.Folds(order, 5),
			"held":       Records{Count: n, Strata: strata}.HoldOut(order, 0.2),
			"grouped":    Records{Count: n, Groups: groups}.Folds(order, 5),
			"both":       Records{Count: n, Strata: strata, Groups: groups}.Folds(order, 5),
		} {
			for _, part := range parts {
				c[name] = append(c[name], int32(part))
			}
		}
		cases = append(cases, c)
	}
	input, _ := json.Marshal(cases)
	command := exec.CommandContext(t.Context(), interpreter, "-c", compareWithScikitLearn)
	command.Stdin = bytes.NewReader(input)
	output, err := command.CombinedOutput()
	t.Logf("%s", output)
	if err != nil {
		t.Fatal(err)
	}
}
