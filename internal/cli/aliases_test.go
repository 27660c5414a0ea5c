package cli

import (
	"os"
	"path/filepath"
	"testing"
)

func TestFlagAliases(t *testing.T) {
	for name, c := range map[string]struct {
		args                 []string
		variable, file, want string
	}{
		"name":                         {args: []string{"--from-run", "1"}, want: "1"},
		"alias":                        {args: []string{"--like=1"}, want: "1"},
		"variable":                     {variable: "WEIR_SUBMIT_FROM_RUN", want: "2"},
		"variable of the alias":        {variable: "WEIR_SUBMIT_LIKE", want: "2"},
		"file":                         {file: "submit: {from-run: 3}", want: "3"},
		"alias in the file":            {file: "submit: {like: 3}", want: "3"},
		"typed alias beats variable":   {args: []string{"--like", "1"}, variable: "WEIR_SUBMIT_FROM_RUN", want: "1"},
		"variable of alias beats file": {variable: "WEIR_SUBMIT_LIKE", file: "submit: {from-run: 3}", want: "2"},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "config.yaml")
			if err := os.WriteFile(path, []byte(c.file), 0o600); err != nil {
				t.Fatal(err)
			}
			t.Setenv("WEIR_CONFIG", path)
			if c.variable != "" {
				t.Setenv(c.variable, "2")
			}
			cmd, _, err := newRootCommand().Find([]string{"submit"})
			if err != nil {
				t.Fatal(err)
			}
			if err := cmd.ParseFlags(c.args); err != nil {
				t.Fatal(err)
			}
			if err := applySettings(cmd); err != nil {
				t.Fatal(err)
			}
			if got := cmd.Flags().Lookup("from-run").Value.String(); got != c.want {
				t.Errorf("--from-run is %q, want %q", got, c.want)
			}
		})
	}
}
