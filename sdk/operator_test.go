package sdk

import (
	"context"
	"errors"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
)

type cleanInput struct {
	Raw    *Table
	Share  float64
	MaxAge int
	City   string
}

type cleanOutput struct {
	Table   *Table
	Records int
}

func clean(_ context.Context, in cleanInput) (out cleanOutput, err error) {
	ages, err := in.Raw.Numbers("age")
	if err != nil {
		return out, err
	}
	list := ages.Data().([]float64)
	out.Table = in.Raw.Keep(func(r int) bool { return list[r] <= float64(in.MaxAge) })
	out.Records = out.Table.Records()
	return out, out.Table.SetNumbers("share", slices.Repeat([]float64{in.Share}, out.Records))
}

func TestOperator(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("people.csv", []byte("name,age\nAnn,31\nBob,\n\"Cy, jr\",1200\nDi,7\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("WEIR_OUTPUTS", "outputs.json")
	parts := []Part{Operator("clean", clean, cleanInput{Share: 0.25, MaxAge: 10})}
	if err := run(t.Context(), parts, []string{"clean", "raw=people.csv", "max_age=99", "city=1 = 1"}); err != nil {
		t.Fatal(err)
	}
	if content, err := os.ReadFile("outputs.json"); err != nil || string(content) != `{"records":2}` {
		t.Errorf("outputs %s, %v", content, err)
	}
	table, err := ReadTable("table.parquet")
	if err != nil {
		t.Fatal(err)
	}
	shares, err := table.Numbers("age", "share")
	if err != nil || !slices.Equal(shares.Data().([]float64), []float64{31, 0.25, 7, 0.25}) {
		t.Errorf("the table has %v, %v", shares, err)
	}
	for arguments, want := range map[string]string{
		"clean":                           "input raw is missing",
		"clean raw=people.csv share=much": `"much" is not a valid number`,
		"clean raw=people.csv max_age=.5": `".5" is not a valid integer`,
		"clean raw=people.csv size=5":     "available: raw, share, max_age, city",
		"clean raw=nobody.csv":            "no such file",
		"tidy":                            "available: clean",
	} {
		if err := run(t.Context(), parts, strings.Fields(arguments)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", arguments, err, want)
		}
	}
	failure := errors.New("the moon is full")
	part := Operator("fail", func(context.Context, struct{}) (struct{}, error) { return struct{}{}, failure }, struct{}{})
	if err := run(t.Context(), []Part{part}, []string{"fail"}); !errors.Is(err, failure) {
		t.Errorf("got %v", err)
	}
}

func TestUsageShowsExampleSteps(t *testing.T) {
	text := usage([]Part{
		Operator("clean", clean, cleanInput{}),
		Model("net", func(*Graph, *Value, struct{ Units, MaxDepth int }) *Value { return nil }, struct{ Units, MaxDepth int }{16, 2}),
	})
	for _, want := range []string{`clean, "raw=${…}", "share=${…}", "max_age=${…}"`, "files: {table: table.parquet}", "net], arguments: {maxDepth: 2, units: 16}}"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in\n%s", want, text)
		}
	}
}

func TestMissingValuesAreNaN(t *testing.T) {
	table := new(Table)
	if err := table.SetTexts("x", []string{"1", "", "NA"}); err != nil {
		t.Fatal(err)
	}
	numbers, err := table.Numbers("x")
	if err != nil {
		t.Fatal(err)
	}
	if list := numbers.Data().([]float64); list[0] != 1 || !math.IsNaN(list[1]) || !math.IsNaN(list[2]) {
		t.Errorf("got %v", list)
	}
}
