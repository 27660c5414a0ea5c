package expression

import (
	"errors"
	"strings"
	"testing"
)

type mapEnvironment map[string]string

func (v mapEnvironment) PathLength(path []string) int { return min(len(path), 3) }

func (v mapEnvironment) Lookup(path []string) (string, error) {
	value, ok := v[strings.Join(path, ".")]
	if !ok {
		return "", errors.New("there is none")
	}
	return value, nil
}

func TestConditions(t *testing.T) {
	values := mapEnvironment{
		"steps.a.accuracy": "0.91", "steps.a.records": "100", "steps.a-b.name": `"big"`, "steps.a.whole": "1",
		"steps.a.info": `{"best": true, "scores": [3, 4]}`, "inputs.release": "true", "run.backfill": "true",
	}
	for _, test := range []struct {
		condition string
		truth     bool
		// want is the explanation, or the error.
		want string
	}{
		{"steps.a.accuracy >= 0.95", false, "accuracy 0.91 >= 0.95"},
		{"steps.a.accuracy < 0.95 and inputs.release", true, "accuracy 0.91 < 0.95 and release true"},
		{"not inputs.release || steps.a.whole >= 1.0", true, "not release true || whole 1 >= 1.0"},
		{`steps["a-b"].name == "big"`, true, `name "big" == "big"`},
		{`steps["a-b"]["name"] in ["small", "huge"]`, false, `name "big" in ["small", "huge"]`},
		{"steps.a.records % 7 == 2", true, "records 100 % 7 == 2"},
		{"steps.a.info.best && steps.a.info.scores[1] == 4", true, `info {"best": true, "scores": [3, 4]}.best && info {"best": true, "scores": [3, 4]}.scores[1] == 4`},
		{"max(steps.a.accuracy, 0.5) == 0.91 ? inputs.release : false", true, "max(accuracy 0.91, 0.5) == 0.91 ? release true : false"},
		{"true", true, "true"},
		{"not run.backfill", false, "in a backfill, 'not run.backfill'"},
		{"steps.a.loss < 1", false, "there is none"},
		{"steps.a.accuracy", false, "is 0.91, neither true nor false"},
		{"steps.a.info.best.more", false, "cannot fetch more from boolean"},
		{"steps.a.records / 0 > 1", true, "records 100 / 0 > 1"},
		{"steps.a.records % 0 > 1", false, "runtime error: integer divide by zero"},
	} {
		holds, explanation, err := EvaluateCondition(test.condition, false, values)
		if err != nil {
			explanation = err.Error()
		}
		if holds != test.truth || explanation != test.want {
			t.Errorf("%s is %v: %s\nwant %v: %s", test.condition, holds, explanation, test.truth, test.want)
		}
	}
}
