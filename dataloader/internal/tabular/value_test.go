package tabular

import (
	"strings"
	"testing"
)

func TestParseNumber(t *testing.T) {
	for field, want := range map[string]float32{"0": 0, " 9999999 ": 9999999, "16777217": 1 << 24, "-2.5e3": -2500} {
		if got, err := ParseNumber(field); err != nil || got != want {
			t.Errorf("%q: got %v, error %v, want %v", field, got, err, want)
		}
	}
	for field, want := range map[string]string{" ": "is missing", "abc": "not a number", "inf": "not a finite number", "1e39": "out of range"} {
		if _, err := ParseNumber(field); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got error %v, want %q", field, err, want)
		}
	}
}

func TestEqualValuesOfAllKindsAgree(t *testing.T) {
	for _, v := range []Value{
		{Kind: String, Str: " 7 "}, {Kind: Decimal, Str: "7.0"}, {Kind: Integer, Int: 7}, {Kind: Float32, Float: 7}, {Kind: Float64, Float: 7},
	} {
		if number, err := v.Number(); err != nil || number != 7 || v.Text() != "7" {
			t.Errorf("%+v: got %v and %q, error %v, want 7", v, number, v.Text(), err)
		}
	}
}
