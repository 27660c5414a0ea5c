package workflow

import (
	_ "embed"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/workflow/internal/expression"
)

// referenceIntroduction is the hand-written part of the workflow reference.
//
//go:embed testdata/reference.md.in
var referenceIntroduction string

// TestReferenceIsCurrent checks that the workflow reference matches its introduction and the setting definitions, or
// regenerates it.
func TestReferenceIsCurrent(t *testing.T) {
	const file = "../docs/reference/workflow.md"
	want := referenceIntroduction + settingsReference()
	if *rewrite {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if content, err := os.ReadFile(file); err != nil || string(content) != want {
		t.Errorf("%s is out of date; run go generate ./workflow (%v)", file, err)
	}
	for alias := range storedPaths() {
		if !strings.Contains(referenceIntroduction, "| `"+alias+"` |") {
			t.Errorf("the introduction does not list the alias %s", alias)
		}
	}
	_, example, _ := strings.Cut(referenceIntroduction, "```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	if _, err := Compile("example.yaml", example, Options{}); err != nil {
		t.Error(err)
	}
}

// TestReferenceListsFunctions checks that the expression reference documents every function of conditions and formulas.
func TestReferenceListsFunctions(t *testing.T) {
	const file = "../docs/reference/expressions.md"
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if list := "`" + strings.Join(slices.Sorted(slices.Values(expression.ConditionFunctions)), " ") + "`"; !strings.Contains(string(content), list) {
		t.Errorf("%s does not list the functions of conditions: %s", file, list)
	}
	_, formulas, _ := strings.Cut(string(content), "\n## Formulas\n")
	formulas, _, _ = strings.Cut(formulas, "\n### Types")
	scalar, aggregate, _ := strings.Cut(formulas, "\n### Aggregate")
	ofOne, ofMany := formula.Functions()
	for section, names := range map[string][]string{scalar: ofOne, aggregate: ofMany} {
		for _, name := range names {
			if !strings.Contains(section, "`"+name+"(") {
				t.Errorf("%s does not document the function %s", file, name)
			}
		}
	}
}

func settingsReference() string {
	var text strings.Builder
	section := func(title, doc string, settings Type) {
		fmt.Fprintf(&text, "\n## %s\n%s\n| Field | Type | Default | Description |\n| --- | --- | --- | --- |\n", title, doc)
		writeSettings(&text, settings)
	}
	section("Top-level fields", "", specType)
	section("Input fields", "", inputType)
	section("Step fields", "", stepType)
	for _, op := range Operators() {
		section("`"+op.Name+"`", "\n"+markdown(op.Doc)+"\n", op.Settings)
		if len(op.Outputs) > 0 {
			text.WriteString("\n| Output | Type | Description |\n| --- | --- | --- |\n")
		}
		for _, output := range op.Outputs {
			fmt.Fprintf(&text, "| `%s` | %s | %s |\n", output.Name, output.Kind, markdown(output.Doc))
		}
	}
	return text.String()
}

func writeSettings(text *strings.Builder, object Type) {
	for _, field := range object.Fields() {
		doc := field.Doc
		if parts := shortDefault.FindStringSubmatch(doc); parts != nil && field.Default == "" {
			doc, field.Default = edit.First(doc, " Default: "+parts[1]+".", ""), parts[1]
		}
		value := strings.NewReplacer("`|`", "<code>&#124;</code>", "*", `\*`).Replace(field.Value)
		fmt.Fprintf(text, "| `%s` | %s | %s | %s |\n", field.Name, value, field.Default, markdown(doc))
	}
}

var (
	// shortDefault matches a default in a description that is short enough for the Default column.
	shortDefault = regexp.MustCompile(` Default: ([\w.]+|no \w+)\.(?: Also|$)`)
	// markup matches the parts of a description that become code or links.
	markup = regexp.MustCompile(`docs/[a-z/-]+\.md|'weir [^']+'|\$?\{(?:[^{}]|\{[^{}]*\})*\}|\$[A-Z_]+|\b[A-Za-z][A-Za-z0-9]*_[\w*]+|\b\w+\([^()]*\)`)
)

// markdown converts the plain text of a description to Markdown.
func markdown(doc string) string {
	escape := strings.NewReplacer("*", `\*`, "<", "&lt;", "|", "&#124;").Replace
	var text strings.Builder
	end := 0
	for _, loc := range markup.FindAllStringIndex(doc, -1) {
		text.WriteString(escape(doc[end:loc[0]]))
		part := doc[loc[0]:loc[1]]
		if page, isPage := strings.CutPrefix(part, "docs/"); isPage {
			fmt.Fprintf(&text, "[%s](../%s)", page, page)
		} else {
			text.WriteString("`" + strings.Trim(part, "'") + "`")
		}
		end = loc[1]
	}
	return text.String() + escape(doc[end:])
}
