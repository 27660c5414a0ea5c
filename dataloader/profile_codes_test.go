package dataloader

import "testing"

func TestGoLiteralsAreNotNumbers(t *testing.T) {
	for text, want := range map[string]bool{"2024_01": false, "1_000.5": false, "0x1p4": false, "1e3": true, "$1,000": true} {
		if _, got := parseProfiledNumber(text); got != want {
			t.Errorf("%s is a number: %v", text, got)
		}
	}
}
