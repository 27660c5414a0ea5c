package wording

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// wrappedLiteral matches the break in a string that continues on the next line.
var wrappedLiteral = regexp.MustCompile(`" ?\+\n\t+"`)

// A failure of this test usually means that text in the replicated state was edited at its source.
func TestStoredPhrasesExistInSource(t *testing.T) {
	var source strings.Builder
	for _, dir := range []string{"state", "state/*", "workflow", "workflow/internal/*", "serve/traffic"} {
		files, _ := filepath.Glob(filepath.Join("../..", dir, "*.go"))
		for _, file := range files {
			content, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for line := range strings.Lines(wrappedLiteral.ReplaceAllString(string(content), "")) {
				if !strings.HasSuffix(file, "_test.go") && !strings.HasPrefix(strings.TrimSpace(line), "//") {
					source.WriteString(verbPattern.ReplaceAllString(line, "%v"))
				}
			}
		}
	}
	for _, e := range table {
		for literal := range strings.SplitSeq(strings.Trim(e.stored, "^$"), "|") {
			if !strings.Contains(source.String(), verbPattern.ReplaceAllString(literal, "%v")) {
				t.Errorf("no source file contains %q", literal)
			}
		}
	}
}

func TestEveryEntryIsApplied(t *testing.T) {
	fill := strings.NewReplacer("%d", "12", "%s", "name", "%q", `"name"`, "%v", "some text", "|", "")
	for _, e := range table {
		stored, want := fill.Replace(strings.Trim(e.stored, "^$")), fill.Replace(e.displayed)
		if got := Display(stored); got != want || got == stored {
			t.Errorf("Display(%q) = %q, want %q", stored, got, want)
		}
		if second := Display(want); second != want {
			t.Errorf("%q is reworded a second time, to %q", want, second)
		}
	}
}

func TestDisplay(t *testing.T) {
	for stored, want := range map[string]string{
		"train is queued: try 1 of 2 failed: worker 0 on a was given up: its node was silent": "train is queued: attempt 1 of 2 failed: worker 0 on a was abandoned: its node stopped responding",
		"worker 0 on a exited with code 1: try 1 of 2 failed: no; others do its work":         "worker 0 on a exited with code 1: try 1 of 2 failed: no; its work was reassigned",
		"the name x is taken: another team has a data set that is called so":                  "the name x is already used by another team's dataset; pass --team if you have a role in that team, or else choose another name",
		"started by a person": "started by a person",
	} {
		if got := Display(stored); got != want {
			t.Errorf("Display(%q) = %q, want %q", stored, got, want)
		}
	}
}

func TestResponse(t *testing.T) {
	const stored, displayed = "train has a checkpoint of version 5", "train saved a checkpoint at step 5"
	run := func(text string) *weirv1.Run {
		return &weirv1.Run{
			Note: stored, Tags: map[string]string{"tag": stored},
			Events: []*weirv1.Event{{Message: text}, {Message: text, Exit: &weirv1.Exit{Code: 1, Message: stored}}},
			Steps:  []*weirv1.Step{{Reason: text, Outputs: map[string]string{"reason": stored}}},
		}
	}
	original := run(stored)
	got := Response(original)
	if !proto.Equal(got, run(displayed)) {
		t.Errorf("got %v", got)
	}
	if !proto.Equal(original, run(stored)) {
		t.Errorf("the original was changed to %v", original)
	}
	if Response(got) != got {
		t.Error("a response without stored phrases was copied")
	}
}

func TestFieldsExist(t *testing.T) {
	for name := range fields {
		found, _ := protoregistry.GlobalFiles.FindDescriptorByName(name)
		if field, ok := found.(protoreflect.FieldDescriptor); !ok || field.Kind() != protoreflect.StringKind || field.IsList() {
			t.Errorf("%s is not a string field", name)
		}
	}
}

func BenchmarkResponse(b *testing.B) {
	run := new(weirv1.Run)
	for range 100 {
		run.Events = append(run.Events, &weirv1.Event{Message: "worker 0 runs on node-1"}, &weirv1.Event{Message: "train has a checkpoint of version 5"})
	}
	for b.Loop() {
		Response(run)
	}
}
