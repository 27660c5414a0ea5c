package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/weir-ml/weir/coordinator"
)

// restoreSecret returns the cluster secret for a restore from the store, or "" if none is given.
func restoreSecret(file, directory string) (string, error) {
	if file == "" && os.Getenv("WEIR_TOKEN") != "" && !fileExists(filepath.Join(directory, secretFile)) {
		return os.Getenv("WEIR_TOKEN"), nil
	}
	path := file
	if path == "" {
		path = filepath.Join(directory, secretFile)
	}
	content, err := os.ReadFile(path)
	if file == "" && errors.Is(err, fs.ErrNotExist) {
		return "", nil
	} else if err != nil {
		return "", fmt.Errorf("read the cluster secret: %w", err)
	}
	return strings.TrimSpace(string(content)), nil
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// describeLosses returns the part of the restore report that covers the time after the restored state.
func describeLosses(restored *coordinator.Restored) string {
	var text strings.Builder
	list := func(title string, items []string) {
		const shown = 50
		if more := len(items) - shown; more > 0 {
			items = append(items[:shown:shown], fmt.Sprintf("and %d more", more))
		}
		if len(items) > 0 {
			fmt.Fprintf(&text, "  %s: %s\n", title, strings.Join(items, ", "))
		}
	}
	text.WriteString("Changes after this state are not recovered. The store has evidence of:\n")
	list("lost runs", restored.LostRuns)
	list("exported models without a version", restored.Unregistered)
	list("other calls, see 'weir admin audit'", restored.LaterCalls)
	if len(restored.LostRuns)+len(restored.Unregistered)+len(restored.LaterCalls) == 0 {
		text.WriteString("  none; changes in the last few seconds or during a store outage may not have been recorded\n")
	}
	text.WriteString("Safeguards:\n")
	fmt.Fprintf(&text, "  run numbers continue at %d, version numbers at %d\n", restored.NextRun, restored.NextVersion)
	list("revoked again", restored.Revoked)
	list("scheduled runs skipped because they may already have run; use 'weir schedule trigger' to start one", restored.Skipped)
	for _, problem := range restored.Problems {
		fmt.Fprintf(&text, "Warning: %s\n", problem)
	}
	if restored.ArchiveIsNewer {
		text.WriteString("Warning: the log archive in the store is newer. To use it instead, do not start this coordinator; " +
			"restore into an empty directory with --storage and --secret-file, and without a backup file.\n")
	}
	return text.String()
}
