package client_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/client"
)

func TestOnlyCommandsRecordWholeDirectories(t *testing.T) {
	const (
		header  = "apiVersion: weir/v1\nkind: Workflow\nname: read\ninputs: {data: {type: file, default: data}}\nsteps:\n  read: "
		command = `{operator: command, with: {code: none, command: [ls, "${inputs.data}"]}}`
	)
	for name, c := range map[string]struct {
		step, file, brokenLink string
		numFiles               int
		isFresh                bool
		warning                string
	}{
		"table":               {step: `{operator: transform, with: {data: "${inputs.data}"}}`, file: "labels.json", numFiles: 1, warning: "skipped labels.json"},
		"command":             {step: command, file: "images/_cat.png", numFiles: 2},
		"loop":                {step: "{each: {i: [1, 2]}, " + command[1:], file: "labels.json", numFiles: 2},
		"nested workflow":     {step: `{operator: inner.yaml, with: {data: "${inputs.data}"}}`, file: "labels.json", numFiles: 2},
		"registered workflow": {step: `{operator: inner@1, with: {data: "${inputs.data}"}}`, file: "labels.json", numFiles: 2},
		"invalid as a table":  {step: command, file: "_delta_log/00000000000000000000.json", numFiles: 2},
		"file of a tool":      {step: command, file: ".DS_Store", numFiles: 1},
		"hidden file":         {step: command, file: "model/.metadata", numFiles: 2},
		"hidden directory":    {step: command, file: ".zarr/.group/.zarray", numFiles: 2},
		"hidden credentials":  {step: command, file: ".env", numFiles: 1},
		"unreadable file":     {step: command, file: "labels.json", brokenLink: "a.png", numFiles: 1, isFresh: true, warning: "only its table is recorded"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			files := map[string]string{"read.yaml": header + c.step, "inner.yaml": header + command, "data/train.csv": "x\n1\n", "data/" + c.file: "?"}
			for name, content := range files {
				path := filepath.Join(dir, name)
				if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)); err != nil {
					t.Fatal(err)
				}
			}
			if c.brokenLink != "" {
				if err := os.Symlink("missing", filepath.Join(dir, "data", c.brokenLink)); err != nil {
					t.Fatal(err)
				}
			}
			s, err := client.Prepare(t.Context(), filepath.Join(dir, "read.yaml"), nil)
			if err != nil {
				t.Fatal(err)
			}
			if len(s.Request.Files) != c.numFiles || s.Request.Fresh != c.isFresh {
				t.Errorf("recorded %v with fresh %t, want %d files and %t", s.Request.Files, s.Request.Fresh, c.numFiles, c.isFresh)
			}
			if text := strings.Join(s.Warnings(), "\n"); (text == "") != (c.warning == "") || !strings.Contains(text, c.warning) {
				t.Errorf("the warnings are %q, want %q", text, c.warning)
			}
		})
	}
}
