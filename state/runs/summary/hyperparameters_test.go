package summary

import (
	"fmt"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestComparisonOfScripts(t *testing.T) {
	script := func(arguments, lr string) *weirv1.Run {
		step := &weirv1.Step{Name: "train", Config: `{"command":["python","train.py"` + arguments + `]}`}
		step.Metrics = map[string]float64{"eval_loss": 1, "eval_runtime": 2, "eval_samples_per_second": 3}
		if lr != "" {
			step.Hyperparameters = &weirv1.Hyperparameters{Values: map[string]string{"lr": lr, "adam_beta1": "0.9"}, Defaults: []string{"adam_beta1"}}
		}
		return &weirv1.Run{Steps: []*weirv1.Step{step}}
	}
	for name, test := range map[string]struct {
		runs []*weirv1.Run
		want string
	}{
		"the code differs":           {[]*weirv1.Run{script("", "1"), script("", "2")}, "lr [1 2]"},
		"a recorded argument":        {[]*weirv1.Run{script("", "1"), script(`,"--lr","2"`, "2")}, "lr [1 2]"},
		"an override":                {[]*weirv1.Run{script(`,"lr=1"`, "1"), script(`,"+lr=2"`, "2")}, "lr [1 2]"},
		"an argument without a name": {[]*weirv1.Run{script("", "1"), script(`,"a b"`, "1")}, "command [python train.py python train.py 'a b']"},
		"a run without a record":     {[]*weirv1.Run{script("", ""), script("", "2")}, ""},
	} {
		c, err := Compare(test.runs, Options{})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, s := range c.Settings {
			got = append(got, fmt.Sprint(s.Label, " ", s.Values))
		}
		if strings.Join(got, "; ") != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
		for _, m := range c.Metrics {
			if m.Incidental == (m.Name == "train.eval_loss") {
				t.Errorf("%s: incidental = %v", m.Name, m.Incidental)
			}
		}
	}

	c, _ := Compare([]*weirv1.Run{script("", "1")}, Options{All: true}) // The options are valid.
	var order []string
	for _, s := range c.Settings {
		order = append(order, s.Label+":"+s.Origin)
	}
	if got, want := strings.Join(order, " "), "workflow: seed: command: lr: adam_beta1:default numerics:environment edition:environment"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
