package operator

import (
	"testing"
)

func TestNames(t *testing.T) {
	for text, want := range map[string]Name{
		"clicks@3":                {Base: "clicks", Version: "3"},
		"clicks@latest":           {Base: "clicks", Version: "latest"},
		"my.Model-1_a@champion":   {Base: "my.Model-1_a", Version: "champion"},
		"clicks@champion or none": {Base: "clicks", Version: "champion", OrNone: true},
	} {
		got, ok := ParseName(text)
		if !ok || got != want {
			t.Errorf("%q is read as %+v, %v", text, got, ok)
		}
		if got.String() != text {
			t.Errorf("%q is written as %q", text, got)
		}
	}
	for _, text := range []string{
		"", "clicks", "clicks@", "@3", "clicks@0", "clicks@03", "clicks@+3", "clicks@-1", "clicks@3.csv", "./clicks@3", "folder/clicks@3",
		"s3://user@bucket/file", "clicks@99999999999999999999", "clicks@Champion", "clicks@3 or nothing", "clicks @3", "a@b@c",
	} {
		if got, ok := ParseName(text); ok {
			t.Errorf("%q is read as the name %+v", text, got)
		}
	}
}
