package lint

import (
	"regexp"
	"strings"
	"testing"
)

// The binary, the packages and the wheel read the version from its file. The other places repeat it.
func TestVersionIsTheSameEverywhere(t *testing.T) {
	version := strings.TrimSpace(readProjectFile(t, "cmd/weir/VERSION"))
	if !regexp.MustCompile(`^[1-9]\d*(\.(0|[1-9]\d*)){2}$`).MatchString(version) {
		t.Fatalf("cmd/weir/VERSION: %q is not MAJOR.MINOR.PATCH", version)
	}
	if !strings.Contains(readProjectFile(t, "deploy/helm/weir/Chart.yaml"), "\nversion: "+version+"\nappVersion: "+version+"\n") {
		t.Errorf("the chart does not have version %s; run 'make generate'", version)
	}
	if _, newest, _ := strings.Cut(readProjectFile(t, "CHANGELOG.md"), "\n## "); !strings.HasPrefix(newest, version+" (") {
		t.Errorf("CHANGELOG.md: the first section must be that of version %s", version)
	}
}
