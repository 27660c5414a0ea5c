package partition

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"math/rand/v2"
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

//go:embed testdata/compare_folds.py
var compareWithScikitLearn string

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
