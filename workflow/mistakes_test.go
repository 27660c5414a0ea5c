package workflow

import (
	"flag"
	"os"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "update the golden files and the generated files")

// TestMistakes compiles every spec in testdata/mistakes.txt and compares the problems with the expected report. Each
// case has the form
//
//	=== name
//	spec
//	+++
//	report
func TestMistakes(t *testing.T) {
	const path = "testdata/mistakes.txt"
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	schema := compiledSchema(t)
	var rewritten strings.Builder
	for _, text := range strings.Split(string(content), "=== ")[1:] {
		name, rest, _ := strings.Cut(text, "\n")
		spec, want, _ := strings.Cut(rest, "\n+++\n")
		spec += "\n"
		_, err := Compile("spec.yaml", spec, Options{})
		got := "valid\n"
		if err != nil {
			got = err.Error() + "\n"
		} else if err := validate(t, schema, spec); err != nil {
			t.Errorf("%s: Compile accepts the spec, but the schema does not: %v", name, err)
		}
		rewritten.WriteString("=== " + name + "\n" + spec + "+++\n" + got + "\n")
		if got != strings.TrimSuffix(want, "\n") && !*rewrite {
			t.Errorf("%s:\n%s\nwant:\n%s", name, got, want)
		}
	}
	if *rewrite {
		if err := os.WriteFile(path, []byte(rewritten.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
