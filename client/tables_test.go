package client

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPrepareChecksColumnNames(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	write("named.csv", "length;kind\n1;a\n2;b\n")
	write("records.csv", "1,a\n2,b\n")
	for _, c := range []struct{ file, label, want string }{
		{"named.csv", "kind", ""},
		{"named.csv", "kinds", `spec.yaml:5:80: named.csv has no column "kinds" (did you mean "kind"?)`},
		{"records.csv", "kinds", ""}, // The step reports the missing header.
	} {
		spec := write("spec.yaml", "apiVersion: weir/v1\nkind: Workflow\nname: a\ninputs: {data: {type: file, default: "+c.file+"}}\n"+
			`steps: {split: {operator: split, with: {data: "${inputs.data}", label:         `+c.label+"}}}\n")
		_, err := Prepare(t.Context(), spec, nil)
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s, label %s: %v", c.file, c.label, err)
		}
	}
}
