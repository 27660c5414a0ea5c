package cas_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// randomValue returns a random JSON value.
func randomValue(random *rand.Rand, depth int) any {
	kinds := 8
	if depth == 3 {
		kinds = 4
	}
	switch random.IntN(kinds) {
	case 0:
		return random.Float64()
	case 1:
		return strings.Repeat("a<é\"", random.IntN(2000))
	case 2:
		return random.IntN(2) == 0
	case 3:
		return nil
	}
	if random.IntN(2) == 0 {
		list := make([]any, random.IntN(20))
		for i := range list {
			list[i] = randomValue(random, depth+1)
		}
		return list
	}
	members := make(map[string]any)
	for i := range random.IntN(10) {
		members[fmt.Sprint("member ", i)] = randomValue(random, depth+1)
	}
	return members
}

func TestPackResolveRoundTrip(t *testing.T) {
	s, _ := newStore(t)
	numPacked := 0
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 1))
		data := randomValue(random, 0)
		encoded, err := json.Marshal(data)
		if err != nil {
			t.Fatal(err)
		}
		packedValue, err := s.Pack(t.Context(), string(encoded))
		if err != nil || len(packedValue) > cas.InlineBytes {
			t.Fatalf("seed %d: %d bytes are packed to %d: %v", seed, len(encoded), len(packedValue), err)
		}
		if packedValue != string(encoded) {
			numPacked++
		}
		// Embed the value as an entire setting.
		resolved, err := s.Resolve(t.Context(), `{"data": [`+packedValue+`]}`)
		if err != nil {
			t.Fatal(err)
		}
		var got struct{ Data []any }
		if err := json.Unmarshal([]byte(resolved), &got); err != nil || !reflect.DeepEqual(got.Data, []any{data}) {
			t.Fatalf("seed %d: the value has changed: %v", seed, err)
		}
	}
	if numPacked < 20 {
		t.Errorf("only %d values were large", numPacked)
	}
}

func TestEqualMembersAreShared(t *testing.T) {
	s, c := newStore(t)
	schema := `["` + strings.Repeat("x", 10_000) + `"]`
	for i := range 5 {
		packedValue, err := s.Pack(t.Context(), fmt.Sprintf(`{"records": %d, "schema": %s}`, i, schema))
		if err != nil || !strings.Contains(packedValue, fmt.Sprintf(`"records":%d`, i)) {
			t.Errorf("%s, %v", packedValue, err)
		}
	}
	if c.written != 1 {
		t.Errorf("%d objects for one schema", c.written)
	}
}

func TestReferencesEmbeddedInStrings(t *testing.T) {
	s, _ := newStore(t)
	text := strings.Repeat("long ", 1000)
	packedValue, err := s.Pack(t.Context(), `"`+text+`"`)
	if err != nil {
		t.Fatal(err)
	}
	digest := strings.Repeat("0a", 32)
	file := fmt.Sprintf(`{"$file":"the \"best\" {one}.csv","bytes":7,"object":%q}`, digest)
	setting, err := json.Marshal([]any{"say " + packedValue + "!", "--table=" + file + "," + file, `{"$file":"no reference"}`, `{"$object":1}`})
	if err != nil {
		t.Fatal(err)
	}
	if deps, err := cas.References(string(setting)); err != nil || len(deps) != 2 {
		t.Errorf("refers to %v, %v", deps, err)
	}
	resolved, err := s.Resolve(t.Context(), string(setting))
	if err != nil {
		t.Fatal(err)
	}
	local, err := cas.Localize(resolved, func(f cas.File) (string, error) {
		if f.Digest != digest || f.Bytes != 7 || f.Folder {
			t.Errorf("the file is %+v", f)
		}
		return "/here/" + f.Name, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	if err := json.Unmarshal([]byte(local), &got); err != nil {
		t.Fatal(err)
	}
	path := `/here/the "best" {one}.csv`
	want := []string{"say " + text + "!", "--table=" + path + "," + path, `{"$file":"no reference"}`, `{"$object":1}`}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %.300q, want %.300q", got, want)
	}
}

func TestFileNamesCannotBePaths(t *testing.T) {
	for _, name := range []string{"", "..", ".", "../x", "/x", "a\\u0000"} {
		value := fmt.Sprintf(`{"$file":"%s","bytes":7,"object":%q}`, name, strings.Repeat("0a", 32))
		got, err := cas.Localize(value, func(f cas.File) (string, error) { return "taken", nil })
		if err != nil || got == `"taken"` {
			t.Errorf("Localize(%s) = %s, %v", value, got, err)
		}
	}
}

// Nested references that expand exponentially must not exhaust memory.
func TestResolveRejectsExponentialExpansion(t *testing.T) {
	s, _ := newStore(t)
	value := `"` + strings.Repeat("x", 5000) + `"`
	for range 12 {
		ref, err := s.Put(t.Context(), []byte(value))
		if err != nil {
			t.Fatal(err)
		}
		refJSON := fmt.Sprintf(`{"$object":%q,"bytes":%d}`, ref.Digest, ref.Bytes)
		value = "[" + strings.Repeat(refJSON+",", 99) + refJSON + "]"
	}
	if _, err := s.Resolve(t.Context(), value); err == nil {
		t.Error("Resolve expanded 100^12 values, want an error")
	}
}

func FuzzResolve(f *testing.F) {
	digest := strings.Repeat("0a", 32)
	f.Add(fmt.Sprintf(`{"a": {"$object": %q, "bytes": 3}, "b": "x {\"$object\":%q,\"bytes\":3}"}`, digest, digest))
	f.Add(`{"$object": "x", "bytes": 1e3}`)
	f.Fuzz(func(t *testing.T, value string) {
		s, _ := newStore(t)
		_, _ = s.Resolve(t.Context(), value) // must not panic
		_, _ = cas.Localize(value, func(f cas.File) (string, error) { return f.Name, nil })
	})
}

// Clients of the first release get inlined values, up to the message size limit.
func TestRunValuesAreInlinedUpToLimit(t *testing.T) {
	s, c := newStore(t)
	long := `"` + strings.Repeat("x", 50_000) + `"`
	outputs := map[string]string{"a": long}
	if err := s.PackOutputs(t.Context(), &weirv1.TaskSpec{Packs: true, WholeOutputs: []string{"b"}}, outputs); err != nil {
		t.Fatal(err)
	}
	var runs []*weirv1.Run
	for range 5 {
		runs = append(runs, &weirv1.Run{Packs: true, Steps: []*weirv1.Step{{Outputs: map[string]string{"a": outputs["a"]}, Config: `{"a":` + outputs["a"] + `}`}}})
	}
	if err := s.ResolveRuns(t.Context(), runs, 220_000); err != nil {
		t.Fatal(err)
	}
	numInlined := 0
	for _, run := range runs {
		if step := run.Steps[0]; step.Outputs["a"] == long && step.Config == `{"a":`+long+`}` {
			numInlined++
		}
	}
	if numInlined != 2 {
		t.Errorf("%d runs were inlined, want 2", numInlined)
	}
	// A deleted object does not prevent reading the rest.
	for _, object := range []string{outputs["a"][12:76]} {
		if err := c.Delete(t.Context(), "objects/"+object); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.ResolveRuns(t.Context(), runs[4:], 220_000); err != nil || runs[4].Steps[0].Outputs["a"] != outputs["a"] {
		t.Errorf("%.100s, %v", runs[4].Steps[0].Outputs["a"], err)
	}
}

// A list of files passed to a command is still valid JSON after paths replace the references.
func TestLocalizeKeepsEmbeddedJSONValid(t *testing.T) {
	file := `{"$file":"a\"b.csv","bytes":1,"object":"` + strings.Repeat("0", 64) + `"}`
	for text, want := range map[string]string{
		"[" + file + ",null]":      `["/a\"b.csv",null]`,
		`{"x":[` + file + `]}`:     `{"x":["/a\"b.csv"]}`,
		file:                       `/a"b.csv`,
		"--from=" + file:           `--from=/a"b.csv`,
		"[" + file + " is no list": `[/a"b.csv is no list`,
	} {
		value, err := json.Marshal([]string{text})
		if err != nil {
			t.Fatal(err)
		}
		got, err := cas.Localize(string(value), func(f cas.File) (string, error) { return "/" + f.Name, nil })
		var values []string
		if err != nil || json.Unmarshal([]byte(got), &values) != nil || len(values) != 1 || values[0] != want {
			t.Errorf("%s becomes %s, %v", text, got, err)
		}
	}
}
