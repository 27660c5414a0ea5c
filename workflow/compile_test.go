package workflow

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// FuzzCompile checks that Compile never panics, that every problem has a position in the file, and that a run of every
// accepted spec can start.
func FuzzCompile(f *testing.F) {
	for _, path := range []string{"../examples/digits/digits.yaml", "../examples/hello/hello.yaml"} {
		source, err := os.ReadFile(path)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(string(source))
	}
	mistakes, err := os.ReadFile("testdata/mistakes.txt")
	if err != nil {
		f.Fatal(err)
	}
	for _, text := range strings.Split(string(mistakes), "=== ")[1:] {
		_, rest, _ := strings.Cut(text, "\n")
		spec, _, _ := strings.Cut(rest, "\n+++\n")
		f.Add(spec)
	}
	f.Fuzz(func(t *testing.T, source string) {
		w, err := Compile("spec.yaml", source, Options{})
		if err == nil {
			run := &weirv1.Run{State: weirv1.RunState_RUN_STATE_PENDING, Steps: w.Steps(), Inputs: w.Values()}
			Proceed(run, epoch)
			if run.State != weirv1.RunState_RUN_STATE_RUNNING && run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
				t.Fatalf("the spec is accepted, but the run starts as %s: %v", states(run), run.Failure)
			}
			return
		}
		var found Problems
		if !errors.As(err, &found) || len(found) == 0 {
			t.Fatalf("%T without problems: %v", err, err)
		}
		for _, problem := range found {
			if lines := len(syntax.NewReporter("", source).Lines); problem.Line < 1 || problem.Line > lines || problem.Column < 1 {
				t.Fatalf("position %d:%d in a file of %d lines: %s", problem.Line, problem.Column, lines, problem.Message)
			}
		}
	})
}

// TestPathologicalInputsAreRejected covers short inputs that would take minutes or crash the process without the
// limits.
func TestPathologicalInputsAreRejected(t *testing.T) {
	billionLaughs := "a0: &a0 [x, x, x, x, x, x, x, x, x]\n"
	for i := 1; i < 9; i++ {
		billionLaughs += fmt.Sprintf("a%d: &a%d [%s]\n", i, i, strings.Repeat(fmt.Sprintf("*a%d, ", i-1), 9))
	}
	inStep := func(format, content string) string {
		return "steps: {a: {operator: command, " + fmt.Sprintf(format, content) + "}}"
	}
	const when, command = "when: '%s true', with: {command: [a]}", "with: {command: ['%s']}"
	for _, test := range []struct{ name, source, want string }{
		{"a large file", strings.Repeat("#\n", syntax.MaxSourceBytes), "the limit is 262144"},
		{"many tokens", "[" + strings.Repeat(",", syntax.MaxTokens), "YAML tokens"},
		{"nested brackets", strings.Repeat("[", syntax.MaxTokens), "levels deep"},
		{"lists of lists", strings.Repeat("- ", syntax.MaxTokens-1) + "a", "levels deep"},
		{"mappings of mappings", strings.Repeat("{a: ", syntax.MaxTokens/4), "levels deep"},
		{"many unknown fields", manyNames(3000), "more problems"},
		{"aliases of aliases", billionLaughs, "after YAML aliases are expanded"},
		{"many steps", "steps:\n" + manyNames(1000), "steps; the limit is 256"},
		{"brackets in a condition", inStep(when, strings.Repeat("(", 200_000)), "bytes; the limit is 1000"},
		{"negations in a condition", inStep(when, strings.Repeat("!", expression.MaxConditionBytes-10)), "exceeds"},
		{"references in a string", inStep(command, strings.Repeat("${inputs.a}", 20_000)), "references in one string"},
		{"unclosed references", inStep(command, strings.Repeat("${", 100_000)), `without "}"`},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, err := Compile("spec.yaml", test.source, Options{})
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Fatalf("got %.500v\nwant …%s…", err, test.want)
			}
			if length := len(err.Error()); length > 20_000 {
				t.Errorf("a report of %d bytes", length)
			}
		})
	}
}

func manyNames(count int) string {
	var text strings.Builder
	for i := range count {
		fmt.Fprintf(&text, "  a%d: 1\n", i)
	}
	return text.String()
}

// TestWindowsFiles compiles files with a byte order mark and CRLF line endings.
func TestWindowsFiles(t *testing.T) {
	const source = "# A comment.\napiVersion: weir/v1\nkind: Workflow\nname: hello\nsteps:\n  a: {operator: command, with: {command: [echo, hi]}}\n"
	for _, variant := range []string{"\ufeff" + source, strings.ReplaceAll(source, "\n", "\r\n"), "\ufeff" + strings.ReplaceAll(source, "\n", "\r\n")} {
		if _, err := Compile("hello.yaml", variant, Options{}); err != nil {
			t.Errorf("%q: %v", variant, err)
		}
	}
	if _, err := Compile("", "\ufeffapiVersion: weir/v2", Options{}); err == nil || !strings.Contains(err.Error(), ":1:13: ") {
		t.Errorf("the byte order mark shifts the position of a problem: %v", err)
	}
}
