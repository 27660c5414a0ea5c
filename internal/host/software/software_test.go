package software

import (
	"maps"
	"slices"
	"testing"
)

const listingOutput = "a line of sitecustomize\n" +
	"weir-software\tpython\tcpython\t3.12.1\t/env/bin/python\n" +
	"weir-software\tpackage\tScikit_Learn\t1.5\t\n" +
	"weir-software\tpackage\tscikit.learn\t0.9\t\n" +
	"weir-software\tpackage\tmine\t0.1\t{\"dir_info\": {\"editable\": true}}\n" +
	"weir-software\tpackage\tfork\t2.0\t{\"vcs_info\": {\"commit_id\": \"0123456789abcdef\"}}\n" +
	"weir-software\tpackage\t\t\t\n"

func TestParse(t *testing.T) {
	if _, err := Parse(listingOutput); err == nil {
		t.Error("a truncated list is accepted")
	}
	r, err := Parse(listingOutput + "weir-software\tend\n")
	want := map[string]string{"scikit-learn": "1.5", "mine": "0.1" + Editable, "fork": "2.0 (commit 0123456789ab)"}
	if err != nil || r.Python != "CPython 3.12.1" || !maps.Equal(r.Packages, want) {
		t.Errorf("%+v, %v", r, err)
	}
	moved := r
	moved.Executable = "/elsewhere/python"
	if string(moved.Encode()) != string(r.Encode()) {
		t.Error("the path of the interpreter is part of the record")
	}
}

func FuzzParse(f *testing.F) {
	f.Add(listingOutput + "weir-software\tend\n")
	f.Fuzz(func(t *testing.T, output string) {
		if r, err := Parse(output); err == nil && len(r.Encode()) == 0 {
			t.Error("a record cannot be stored")
		}
		Candidates(output)
	})
}

func TestCandidates(t *testing.T) {
	for script, want := range map[string][]string{
		"#!/opt/env/bin/python3.12\nimport torch":              {"/opt/env/bin/python3.12"},
		"#!/usr/bin/env python3":                               {"python3"},
		"# python2 is gone\n. env/bin/activate && python x.py": {"env/bin/python", "python"},
		`PY="/opt/pypy3"; "$PY" python_tools.py`:               {"/opt/pypy3"},
		"date":                                                 nil,
	} {
		if got := Candidates(script); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", script, got, want)
		}
	}
}
