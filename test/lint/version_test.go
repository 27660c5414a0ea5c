package lint

import (
	"regexp"
	"strings"
	"testing"
)

// The binary and the packages read the version from its file. The other places repeat it.
func TestVersionIsTheSameEverywhere(t *testing.T) {
	version := strings.TrimSpace(readProjectFile(t, "cmd/weir/VERSION"))
	if !regexp.MustCompile(`^[1-9]\d*(\.(0|[1-9]\d*)){2}$`).MatchString(version) {
		t.Fatalf("cmd/weir/VERSION: %q is not MAJOR.MINOR.PATCH", version)
	}
	chart := readProjectFile(t, "deploy/helm/weir/Chart.yaml")
	if !strings.Contains(chart, "\nversion: "+version+"\nappVersion: "+version+"\n") || readProjectFile(t, "python/weir/VERSION") != version+"\n" {
		t.Errorf("the chart or the Python package does not have version %s; run 'make generate'", version)
	}
	if _, newest, _ := strings.Cut(readProjectFile(t, "CHANGELOG.md"), "\n## "); !strings.HasPrefix(newest, version+" (") {
		t.Errorf("CHANGELOG.md: the first section must be that of version %s", version)
	}
}
