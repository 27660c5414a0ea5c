package workdir

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/weir-ml/weir/agent/internal/rankfiles"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/security/scope"
)

// replicaTime is the modification time of a file that weir.reproducible.sharing has copied from another rank.
var replicaTime = cas.ArchiveTime.Add(24 * time.Hour)

// CollectRank is Collect for any rank of a gang. Rank 0 returns the outputs, and the rank that merges the files returns
// the outputs that have changed, with warnings. A rank also returns its uploads, under names that no output can have,
// so that the garbage collector keeps them until the merge.
func (m *Manager) CollectRank(ctx context.Context, spec *weirv1.TaskSpec, w *Dir) (values map[string]string, warnings []string, err error) {
	if edition.Edition(spec.GetEdition()).Has(edition.KeptOutputs) {
		if err := w.User.Do(w.keepParentFiles); err != nil {
			return nil, nil, err
		}
	}
	place := spec.GetGang()
	if place.GetRank() == 0 {
		values, err = m.Collect(ctx, spec, w)
	} else {
		values = make(map[string]string)
	}
	if err != nil || !place.GetMergesOutputs() || len(w.files) == 0 || w.Cwd == "" {
		return values, nil, err
	}
	gang := rankfiles.Gang{
		Objects: cas.New(scope.ForTask(m.Store, spec)),
		Store:   m.Store, Prefix: "checkpoints/" + taskspec.RoundID(spec.GetTaskId()) + ".outputs/",
		Rank: int(place.Rank), Size: int(place.Size), Policy: w.rankFiles,
		Reread: func(ctx context.Context, output string) (cas.File, error) {
			return w.putOutput(ctx, m.outputStore(spec, w), w.files[output])
		},
	}
	if gang.Policy == "" && edition.Edition(spec.GetEdition()).Has(edition.KeptOutputs) {
		gang.Policy = rankfiles.Merge
	}
	report := make(rankfiles.Report)
	files := make(map[string]cas.File)
	for name := range w.files {
		part, err := w.partOf(ctx, gang, name, values[name])
		if err != nil {
			return nil, nil, fmt.Errorf("store %s: %w", w.files[name], err)
		}
		report[name] = part
		if gang.Rank > 0 && part.Stored != nil {
			files["${part}"+name] = *part.Stored
		}
	}
	merged, err := gang.Finish(ctx, report)
	if err != nil {
		return nil, nil, fmt.Errorf("merge the files of all ranks: %w", err)
	}
	maps.Copy(files, merged.Outputs)
	for name, file := range files {
		encoded, err := json.Marshal(file)
		if err != nil {
			return nil, nil, err
		}
		values[name] = string(encoded)
	}
	return values, merged.Warnings, nil
}

// partOf lists what this rank has written to an output, and uploads what the merge may need. Rank 0 has already stored
// the output, and passes its JSON value.
func (w *Dir) partOf(ctx context.Context, gang rankfiles.Gang, output, value string) (part rankfiles.Part, err error) {
	var root string
	err = w.User.Do(func() error {
		if path, err := w.resolveOutput(w.files[output]); err == nil { // Only rank 0 fails on several matches.
			root = path
			part = w.scanOutput(ctx, root)
		}
		return ctx.Err()
	})
	if err != nil {
		return part, err
	}
	if gang.Rank == 0 {
		err = json.Unmarshal([]byte(value), &part.Stored)
		return part, err
	}
	var names []string
	for _, file := range part.Written {
		isEligible := file.Name != "." && file.Digest != ""
		if gang.Policy == rankfiles.Merge { // It keeps links too, and an unreadable file is an error, as on rank 0.
			isEligible = !part.IsExternal
		}
		if isEligible && gang.Policy.Uploads(file.Name) {
			names = append(names, file.Name)
		}
	}
	if len(names) == 0 {
		return part, nil
	}
	if names[0] == "." {
		names = nil
	}
	stored, err := cas.PutSelection(ctx, gang.Objects.ReadingAs(w.User.Do), root, names)
	part.Stored = &stored
	return part, err
}

// scanOutput lists the files at or below root that the command has written. It reads none outside the work directory:
// on a shared file system, every rank would read the files of all ranks.
func (w *Dir) scanOutput(ctx context.Context, root string) (part rankfiles.Part) {
	root, err := filepath.EvalSymlinks(root)
	cwd, cwdErr := filepath.EvalSymlinks(w.Cwd)
	if err != nil || cwdErr != nil {
		return part // This rank has not created the output.
	}
	relativeRoot, err := filepath.Rel(cwd, root)
	part.IsExternal = err != nil || !filepath.IsLocal(relativeRoot)
	_ = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error { // The caller checks ctx.
		if err == nil && entry.IsDir() {
			if entry.Name() == "__pycache__" {
				return fs.SkipDir
			}
			return nil
		}
		name, _ := filepath.Rel(root, path) // The walk stays below root.
		info, err := os.Lstat(path)
		if err != nil || !w.isWritten(filepath.Join(relativeRoot, name), info) {
			return nil
		}
		file := rankfiles.File{Name: filepath.ToSlash(name)}
		if info.Mode().IsRegular() && !part.IsExternal {
			file.Digest = digestOf(path)
		}
		part.Written = append(part.Written, file)
		return ctx.Err()
	})
	return part
}

// isWritten reports whether the command has created or changed a file, given by its path from the working directory.
func (w *Dir) isWritten(name string, info fs.FileInfo) bool {
	isSpecial := info.Mode()&(fs.ModeSocket|fs.ModeNamedPipe|fs.ModeDevice) != 0
	isHidden := strings.Contains("/"+filepath.ToSlash(name), "/.")
	switch {
	case isSpecial, info.ModTime().Equal(replicaTime):
		return false
	case isHidden: // It has no initial stamp.
		return !info.ModTime().Equal(cas.ArchiveTime)
	}
	return w.initialStamps[name] != fileStamp{info.Size(), info.ModTime()}
}

// digestOf returns the SHA-256 of a file, or "" if it cannot be read.
func digestOf(path string) string {
	file, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer file.Close() // read-only
	hash := sha256.New()
	if _, err := io.Copy(hash, file); err != nil {
		return ""
	}
	return hex.EncodeToString(hash.Sum(nil))
}
