package cli

import (
	"strings"
	"testing"
)

func TestEndOfSharingSaysWhatContinues(t *testing.T) {
	for _, remaining := range [][]string{nil, {"text"}} {
		for _, ended := range []bool{false, true} {
			if got := namedModels.describeSharing("first", "speech", ended, remaining); strings.Contains(got, "keep serving") != ended {
				t.Errorf("ended %v: %q", ended, got)
			}
		}
	}
}
