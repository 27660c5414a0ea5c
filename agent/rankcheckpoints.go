package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

// Without "checkpoints: shared", every rank resumes from the files of rank 0. That is correct if all ranks save the same state,
// and wrong if each saves its own part. The evidence of the latter is a name that has the writer's rank where a name of rank 0
// has 0, such as shard-1.pt and shard-0.pt (CK12).

// errLostRankFiles is the permanent failure of a gang whose checkpoint lacks the files of ranks other than 0.
var errLostRankFiles = errors.New("the gang cannot resume, because only the files of rank 0 were stored")

const (
	// maxRankPaths bounds the paths of one scan, and maxRankReports the reports that rank 0 reads.
	maxRankPaths, maxRankReports = 1000, 8
	maxRankReportBytes           = 16 << 20
)

// numberedPaths returns the finished paths in the checkpoint directory that contain a number, except those in ignored. Each key
// identifies the number's position, and the path without its digits.
func (u *checkpointUploader) numberedPaths(number uint32, ignored map[string]string) map[string]string {
	found, numPaths := make(map[string]string), 0
	_ = u.user.Do(func() error { // An unreadable path is no evidence.
		return filepath.WalkDir(u.dir, func(file string, _ fs.DirEntry, _ error) error {
			numPaths++
			if numPaths > maxRankPaths {
				return fs.SkipAll
			}
			name := strings.TrimPrefix(file[len(u.dir):], "/")
			for i, digits := range strings.FieldsFunc(name, func(r rune) bool { return !unicode.IsDigit(r) }) {
				key := fmt.Sprint(i, ":", withoutDigits(name))
				if n, err := strconv.ParseUint(digits, 10, 32); err == nil && uint32(n) == number && name[0] != '.' && ignored[key] == "" {
					found[key] = name
				}
			}
			return nil
		})
	})
	return found
}

// rankReportsPrefix holds the reports of one start, which is given as ATTEMPT-START.
func (u *checkpointUploader) rankReportsPrefix(start string) string {
	return "checkpoints/" + u.location.Step + "/rank-files/" + start + "/"
}

// rankFileReporter returns a function that stores which paths this rank has named after itself. It must be created before the
// command starts, and be called regularly, because the node may be lost.
func (u *checkpointUploader) rankFileReporter() func(context.Context) {
	key := fmt.Sprint(u.rankReportsPrefix(fmt.Sprint(u.location.Try, "-", u.location.Started)), u.rank)
	ignored := u.numberedPaths(u.rank, nil) // Rank 0 has written these.
	var reported map[string]string
	return func(ctx context.Context) {
		maps.Copy(ignored, u.numberedPaths(0, nil)) // A number that is also 0 on this rank is a counter, such as the epoch.
		own := u.numberedPaths(u.rank, ignored)
		if maps.EqualFunc(own, reported, func(_, _ string) bool { return true }) {
			return
		}
		content, _ := json.Marshal(own) // A map of strings always encodes.
		if u.store.Put(ctx, key, content) == nil {
			reported = own
		}
	}
}

// checkRankFiles returns errLostRankFiles if another rank had its own counterpart of a file that was restored.
func (u *checkpointUploader) checkRankFiles(ctx context.Context, restored *weirv1.Checkpoint) error {
	ofRankZero := u.numberedPaths(0, nil)
	if len(ofRankZero) == 0 {
		return nil
	}
	_, start, _ := strings.Cut(path.Base(path.Dir(restored.GetManifest())), "-")
	reports, err := u.store.List(ctx, u.rankReportsPrefix(start))
	if err != nil {
		return fmt.Errorf("list the checkpoint files of other ranks: %w", err)
	}
	for _, report := range reports[:min(len(reports), maxRankReports)] {
		content, err := u.store.Get(ctx, report.Key, maxRankReportBytes)
		if err != nil && !errors.Is(err, blob.ErrDamaged) {
			return fmt.Errorf("read the checkpoint files of other ranks: %w", err)
		}
		var own map[string]string
		_ = json.Unmarshal(content, &own) // A damaged report is no evidence.
		for _, key := range slices.Sorted(maps.Keys(own)) {
			if ofRankZero[key] != "" {
				return fmt.Errorf("%w: rank %s wrote $WEIR_CHECKPOINTS/%s; set 'checkpoints: shared', and submit the run again",
					errLostRankFiles, path.Base(report.Key), own[key])
			}
		}
	}
	return nil
}
