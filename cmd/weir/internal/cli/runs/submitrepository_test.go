package runs

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestSubmitRepositoryFlags(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.CopyFS(".", fstest.MapFS{"scripts/01_Fit.py": {}, "data/a.csv": {Data: []byte("x\n1\n")}}); err != nil {
		t.Fatal(err)
	}
	for arguments, want := range map[string]string{
		"-m lab.train -- a=${b} c":               "${b}",
		"scripts/01_Fit.py --code .":             "fit: command",
		"-m lab --data data --data in/more=data": "in/more: /",
		"-m lab.fit --set fit.processes=3":       "3 × command",
		"-m lab.fit --set fit.proceses=3":        "did you mean",
		"-m lab.train a=1":                       "put the module's arguments after --",
		"-m train.py":                            "not a module name",
		"train.yaml --code .":                    "are for a Python script or --module",
		"scripts/01_Fit.py --code data":          "not inside the code directory",
		"-m lab --code missing":                  "not a directory",
		"-m lab --data missing":                  "no such file",
		"-m lab --data ..":                       "as in --data data=..",
		"-m lab --data ../up=data":               "invalid format",
		"-m lab --data data --data data/":        "given twice",
		"-m lab --data data --data data/a.csv":   "is inside the link data",
	} {
		var out strings.Builder
		cmd := NewSubmitCommand()
		cmd.SilenceUsage = true
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		cmd.SetArgs(strings.Fields("--dry-run " + arguments))
		err := cmd.ExecuteContext(t.Context())
		if !strings.Contains(out.String(), want) {
			t.Errorf("weir submit %s: %v; want %q in\n%s", arguments, err, want, &out)
		}
	}
}
