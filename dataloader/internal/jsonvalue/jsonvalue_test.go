package jsonvalue

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"
)

// decoded returns a value as encoding/json does with UseNumber.
func decoded(v Value) any {
	switch v.Kind() {
	case Boolean:
		return v.Text() == "true"
	case Number:
		return json.Number(v.Text())
	case String:
		return v.Text()
	case Array:
		elements := []any{}
		for element := range v.Elements() {
			elements = append(elements, decoded(element))
		}
		return elements
	case Object:
		members := make(map[string]any)
		for key, value := range v.Members() {
			members[key.Text()] = decoded(value)
		}
		return members
	}
	return nil
}

func FuzzParserAgreesWithEncodingJSON(f *testing.F) {
	for _, text := range []string{
		` {"a": [1, -2.5e3, {}, []], "b": null, "c": true} `, `"\ud83d\ude00 \ud83d\u0041 \/\b"`, `"\x"`, "\"\x01\"", `[1,]`, `{"a"}`, `[01]`, `[NaN]`, `[`, `1 2`,
		strings.Repeat("[", maxDepth+1) + strings.Repeat("]", maxDepth+1),
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		p := Parser{Finite: true}
		if v, err := p.Parse(string(AppendString(nil, text))); err != nil || v.Text() != text {
			t.Fatalf("as a string: got %q, error %v", v.Text(), err)
		}
		v, err := p.Parse(text)
		if isValid := text == "" || json.Valid([]byte(text)); isValid != (err == nil) {
			t.Fatalf("valid: %t, but the error is %v", isValid, err)
		}
		if err != nil || text == "" || !utf8.ValidString(text) {
			return
		}
		var want any
		decoder := json.NewDecoder(strings.NewReader(OneLine(text)))
		decoder.UseNumber()
		if err := decoder.Decode(&want); err != nil || !reflect.DeepEqual(decoded(v), want) {
			t.Errorf("got %#v, want %#v; error %v", decoded(v), want, err)
		}
	})
}

func TestFitsFloat(t *testing.T) {
	for number, want := range map[string]bool{
		"9007199254740992": true, "9007199254740993": false, "0.30000000000000004": true, "0.123456789012345678": false,
		"1.50000000000000000000": true, "5e-324": true, "1e-999": false, "1e999": false, "0e5": true, "-Infinity": true,
	} {
		if got := FitsFloat(number); got != want {
			t.Errorf("%s: got %t", number, got)
		}
	}
}
