package python_test

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// Random values survive a round trip through a YAML parser. Their strings are built from YAML's special characters and
// reserved words.
func TestYAMLFormatRoundTrips(t *testing.T) {
	got, ok := interpret(t, "testdata", "-c", `
import json, random
from weir import yamlformat

rng = random.Random(7)
PARTS = ["a", "7", "0", ".", "-", " ", ":", "#", "'", '"', "\\", "{", "}", "[", "]", ",", "$", "&", "*", "!", "|", ">", "%", "@", "~", "_", "+", "e", "\n", "\t", "ü", "null", "true", "no", "1e5", "0x1", "MiB", "12:30", "=", "<<", "?", "(", ")"]

def value(depth):
    kind = rng.randrange(9 if depth else 6)
    if kind < 4: return "".join(rng.choice(PARTS) for _ in range(rng.randrange(1, 5)))
    if kind == 4: return rng.choice([None, True, False, 0, -3, 2**40, 0.1, 1e-5, 1e30, -0.5, ""])
    if kind == 5: return " ".join(rng.choice(PARTS[:2] + ["word", "clicks@champion", "a.b", "--x", "-m"]) for _ in range(rng.randrange(1, 40)))
    if kind < 7: return [value(depth - 1) for _ in range(rng.randrange(5))]
    return {f"k{i}" if rng.random() < 0.8 else value(0).__str__() or "x": value(depth - 1) for i in range(rng.randrange(5))}

for _ in range(1500):
    original = value(3)
    print(json.dumps(["\n".join(yamlformat.field("value", original, 2 * rng.randrange(3))), original]))`)
	if !ok {
		t.Fatal(got)
	}
	decoder, count := json.NewDecoder(strings.NewReader(got)), 0
	for ; decoder.More(); count++ {
		var line []any
		if err := decoder.Decode(&line); err != nil {
			t.Fatal(err)
		}
		text := line[0].(string)
		encoded, err := yaml.YAMLToJSON([]byte(text))
		var read struct{ Value any }
		if err == nil {
			err = json.Unmarshal(encoded, &read)
		}
		if err != nil || !reflect.DeepEqual(read.Value, line[1]) {
			t.Fatalf("%v: %#v is written as\n%s\nand read as %#v", err, line[1], text, read.Value)
		}
	}
	if count != 1500 {
		t.Errorf("got %d values, want 1500", count)
	}
}
