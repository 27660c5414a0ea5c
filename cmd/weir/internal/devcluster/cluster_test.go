package devcluster

import (
	"strings"
	"testing"
)

func TestNewClusterRejectsAFragmentInItsStorage(t *testing.T) {
	_, err := openCluster(t.TempDir(), Options{Storage: "file:///srv/C#/store"})
	if err == nil || !strings.Contains(err.Error(), "%23") {
		t.Errorf("got %v, want an error that explains how to write '#'", err)
	}
}
