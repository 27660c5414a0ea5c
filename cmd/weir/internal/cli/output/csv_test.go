package output

import "testing"

func TestFormulasAreEscapedAfterSpaces(t *testing.T) {
	for text, want := range map[string]string{"  =1+1": "'  =1+1", "\n@sum": "'\n@sum", "\tx": "'\tx", " -1": " -1", " a=b": " a=b", " ": " ", "": ""} {
		if got := escapeFormula(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
