package e2e

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

func TestPythonScriptsRecordTheirHyperparameters(t *testing.T) {
	soak.Only(t)
	c := startCluster(t, weirBinary(t), t.TempDir(), "WEIR_PYTHON="+python.With(t, "torch", "transformers", "lightning", "hydra"))
	defer func() { c.close(t) }()
	secret := t.TempDir() + "/secret"
	writeTestFile(t, secret, "SECRET-of-the-team")
	c.outputOrFail(t, "secret", "set", "UPLOAD", "--file", secret)
	for _, command := range []string{"parsed", "parsed --lr 0.5", "configured", "configured optimizer.lr=0.5", "trainer"} {
		words := strings.Fields(command)
		flags := []string{"submit", absPath(t, "testdata", "hyperparameters", words[0]+".py"), "--reproducible", "--watch"}
		c.outputOrFail(t, slices.Concat(flags, []string{"--set", words[0] + ".secrets=[UPLOAD]", "--"}, words[1:])...)
	}

	for filter, want := range map[string]string{
		"params.lr = 0.125":                             "1 3",
		"params.optimizer.lr = 0.5":                     "4",
		"params.batch_size = 4":                         "1 2",
		"params.width = 3 and params.max_epochs = 2":    "3 4",
		"params.learning_rate = 0.125":                  "5",
		"params.label = '${oc.env:UPLOAD}'":             "3 4",
		"params.upload = 'https://example.test/models'": "1 2",
	} {
		if got := strings.Join(strings.Fields(c.outputOrFail(t, "run", "ls", filter+" order by number", "-o", "name")), " "); got != want {
			t.Errorf("%s matches the runs %q, want %q", filter, got, want)
		}
	}
	if all := c.outputOrFail(t, "run", "ls", "-o", "json"); strings.Contains(all, "SECRET-") {
		t.Errorf("a credential was recorded:\n%s", all)
	}
	for _, runs := range [][]string{{"1", "2"}, {"3", "4"}} {
		if got := c.outputOrFail(t, "run", "compare", runs[0], runs[1]); !strings.Contains(got, "Parameters that differ: lr (0.125 and 0.5).") {
			t.Errorf("the comparison of %v:\n%s", runs, got)
		}
	}
	var shown struct {
		Steps []struct {
			Hyperparameters struct{ Defaults []string }
		}
	}
	if err := json.Unmarshal([]byte(c.outputOrFail(t, "run", "show", "5", "-o", "json")), &shown); err != nil {
		t.Fatal(err)
	}
	if defaults := shown.Steps[0].Hyperparameters.Defaults; slices.Contains(defaults, "learning_rate") || !slices.Contains(defaults, "weight_decay") {
		t.Errorf("Trainer's defaults are %v", defaults)
	}
	t.Log(c.outputOrFail(t, "run", "show", "5"))
}
