package operator_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

func TestSQL(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	dir, scratch := t.TempDir(), t.TempDir()
	t.Setenv("TMPDIR", scratch)
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	tables := map[string]string{"orders": write("orders.csv", orders), "customers": write("customers.csv", customers)}
	const query = "SELECT id, amount, city FROM orders JOIN customers ON key = customer ORDER BY at"
	changed := write("changed.sql", query)
	for name, c := range map[string]struct {
		config workflow.SQLConfig
		want   string // the table, or the error
	}{
		"a file": {workflow.SQLConfig{File: write("query.sql", query)}, "id,amount,city\n12,20.0,Oslo\n3,3.5,Rome\n007,1.1,Rome\n"},
		"read options": {
			workflow.SQLConfig{Query: query, Read: map[string]workflow.SQLReadOptions{"orders": {Types: map[string]string{"amount": "text"}}, "customers": {MissingValues: []string{"Oslo"}}}},
			"id,amount,city\n12,20,\n3,3.5,Rome\n007,1.10,Rome\n",
		},
		"a mistake":      {workflow.SQLConfig{Query: "SELECT cty FROM customers"}, `sql: query, line 1, column 8: unknown column "cty"`},
		"a changed file": {workflow.SQLConfig{File: changed}, "has changed since the run was submitted"},
	} {
		c.config.Tables, c.config.To = tables, "t.csv"
		step := newStep(t, store, c.config)
		step.Spec.Files = []*weirv1.InputFile{{Path: changed, Bytes: uint64(len(query)), Sha256: strings.Repeat("0", 64)}}
		outputs, err := operator.SQL(t.Context(), step)
		if err != nil {
			if !strings.Contains(err.Error(), c.want) || !operator.IsPermanent(err) {
				t.Errorf("%s: %v", name, err)
			}
		} else if got := string(readObject(t, store, outputs["table"])); got != c.want {
			t.Errorf("%s:\n%s\nwant\n%s", name, got, c.want)
		}
	}
	if left, err := os.ReadDir(scratch); err != nil || len(left) > 0 {
		t.Errorf("temporary files remain: %v (error %v)", left, err)
	}
}

func TestSQLAdviceNamesTheTable(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	path := filepath.Join(t.TempDir(), "prices.csv")
	if err := os.WriteFile(path, []byte("id;price\n1;1.234,50\n2;7,25\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	step := newStep(t, store, workflow.SQLConfig{Query: "SELECT price FROM p", Tables: map[string]string{"p": path}, To: "t.csv"})
	step.Spec.Edition = uint32(edition.Newest)
	outputs, err := operator.Run(t.Context(), operator.SQL, step)
	if notes := fmt.Sprint(outputs["notes"]); err != nil || !strings.Contains(notes, `read: {p: {decimal: "."}}`) {
		t.Errorf("got notes %s, error %v", notes, err)
	}
}
