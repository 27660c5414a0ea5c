package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A coordinator that has joined got the keys of the store from the cluster. Nobody types them on its machine.
func TestRestoreOpensTheStoreAsTheCoordinatorDoes(t *testing.T) {
	for _, name := range append(credentialVariables, "AWS_SESSION_TOKEN") {
		t.Setenv(name, "")
	}
	folder := t.TempDir()
	record := coordinatorRecord{ID: "c2", Storage: "file://" + filepath.Join(folder, "storage")}
	if err := writeJSON(filepath.Join(folder, recordFile), record); err != nil {
		t.Fatal(err)
	}
	if err := writeJSON(filepath.Join(folder, credentialsFile), map[string]string{"AWS_ACCESS_KEY_ID": "ours"}); err != nil {
		t.Fatal(err)
	}
	if _, err := run(t, "admin", "restore", "--dir", folder); err == nil || !strings.Contains(err.Error(), "contains no Raft log") {
		t.Errorf("an empty folder was restored: %v", err)
	}
	if key := os.Getenv("AWS_ACCESS_KEY_ID"); key != "ours" {
		t.Errorf("it looks into the store with the key %q", key)
	}
}
