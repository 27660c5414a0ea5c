package python_test

import (
	_ "embed"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

//go:embed testdata/random_yaml.py
var randomYAMLScript string

// Random values survive a round trip through a YAML parser. Their strings are built from YAML's special characters and
// reserved words.
func TestYAMLFormatRoundTrips(t *testing.T) {
	got, ok := interpret(t, "testdata", "-c", randomYAMLScript)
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
