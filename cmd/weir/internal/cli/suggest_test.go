package cli

import (
	"errors"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/host/exitcode"
)

func TestMistypedCommandsGetASuggestion(t *testing.T) {
	for line, want := range map[string]string{
		"deplyo":           "did you mean 'weir deploy'?",
		"run shwo":         "did you mean 'weir run show'?",
		"models":           "did you mean 'weir model'?",
		"quick":            "did you mean 'weir quickstart'?",
		"logs":             "did you mean 'weir run logs' or 'weir deployment logs'?",
		"logs 7 -f":        "did you mean 'weir run logs' or",
		"rollback":         "did you mean 'weir deployment rollback'?",
		"rolback":          "did you mean 'weir deployment rollback'?",
		"kill":             "did you mean 'weir run cancel'?",
		"status":           "did you mean 'weir run show' or 'weir top'?",
		"model list":       "did you mean 'weir model ls'?",
		"model deploy":     "did you mean 'weir deploy'?",
		"run digits.yaml":  "did you mean 'weir submit digits.yaml'?",
		"submit --wacth":   "did you mean --watch?",
		"run show 1 2":     "usage: weir run show [RUN]",
		"secret logs":      `for "weir secret"` + "\nsee",
		"workre":           `for "weir"` + "\nsee", // Hidden commands are not suggested.
		"xyzzy --no-such":  `unknown command "xyzzy"`,
		"--no-such deploy": "--no-such",
	} {
		root := newRootCommand()
		root.SetArgs(strings.Fields(line))
		err := root.Execute()
		if exit := new(exitcode.Error); !errors.As(err, exit) || exit.Code != exitcode.Usage || !strings.Contains(err.Error(), want) {
			t.Errorf("weir %s: got %q, want a usage error with %q", line, err, want)
		}
	}
}

func TestSynonymsResolveToCommands(t *testing.T) {
	for _, paths := range commandSynonyms {
		for _, path := range paths {
			if err := parseCommand("weir " + path); err != nil {
				t.Errorf("%s: %v", path, err)
			}
		}
	}
	all := visibleCommands(newRootCommand())
	for _, verbs := range verbSynonyms {
		for _, verb := range verbs {
			if commandsNamed(all, verb) == nil {
				t.Errorf("no command is called %s", verb)
			}
		}
	}
}
