package operator

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// The messages of a recheck enter the replicated state, so a new setting or choice must not change them.
func TestRecheckMessagesAreFinal(t *testing.T) {
	messages := make(map[string]string)
	var visit func(path string, kind Type)
	visit = func(path string, kind Type) {
		if kind.Items != nil {
			visit(path+"[]", *kind.Items)
		}
		for _, setting := range kind.Settings {
			visit(path+"."+setting.Name, setting.Type)
		}
		if (kind.Kind == Object && strings.Contains(path, ".")) || len(kind.Choices) > 0 {
			c := Checker{Recheck: true, Report: func(_ syntax.Span, format string, args ...any) { messages[path] = fmt.Sprintf(format, args...) }}
			c.Check(kind, syntax.NodeOf("?", syntax.Span{}), Location{Path: path})
		}
	}
	for _, op := range All() {
		visit(op.Name, op.Settings)
	}
	released, err := os.ReadFile("testdata/recheck.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(released)) {
		path, _, _ := strings.Cut(line, " ")
		if want := strings.TrimSpace(line); messages[path] != want {
			t.Errorf("the message is %q, but released coordinators store %q; see Setting.Unlisted", messages[path], want)
		}
	}
}
