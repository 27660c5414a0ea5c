package imported

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/host/workingcopy"
	"github.com/weir-ml/weir/model/foreign"
)

// reportFile is the file in a program's directory in which it lists the working copies that it has imported.
const reportFile = "working-copies"

// maxPackageBytes limits a working copy that is stored with a model. A larger one probably contains data.
const maxPackageBytes = 64 << 20

// workingCopies returns the code that the program has imported from outside the model.
func (p *program) workingCopies() (copies []foreign.WorkingCopy) {
	user := uid.FromEnv()
	report, err := user.OpenRegular(filepath.Join(p.dir, reportFile))
	if err != nil {
		return nil // The first import creates the file.
	}
	defer report.Close() // read-only
	for _, found := range workingcopy.Read(report) {
		c := foreign.WorkingCopy{Module: found.Module, Path: found.Path}
		_ = user.Do(func() error { // After an error, the fingerprint is unknown.
			c.Fingerprint = workingcopy.Fingerprint(found.Path)
			return nil
		})
		copies = append(copies, c)
	}
	return copies
}

// logWorkingCopies warns of the working copies that a loaded model uses. registered are those of its description.
func (p *program) logWorkingCopies(name string, registered []foreign.WorkingCopy) {
	for _, c := range p.workingCopies() {
		hasChanged := slices.ContainsFunc(registered, func(r foreign.WorkingCopy) bool { return r.Module == c.Module && r.Fingerprint != c.Fingerprint })
		p.logger.Warn("model imports code from a working copy", "model", name, "module", c.Module, "path", c.Path, "changed", hasChanged)
	}
}

// WorkingCopyWarnings returns a warning for each working copy that the model imports but does not contain.
func (f *Found) WorkingCopyWarnings() (warnings []string) {
	for _, c := range f.Description.WorkingCopies {
		warnings = append(warnings, fmt.Sprintf("%s is imported from the working copy %s, so edits there change the model's predictions; "+
			"copy it into the model's directory, or install it without -e", c.Module, c.Path))
	}
	return warnings
}

// IncludeWorkingCopies adds the working copies that a model imports to its files, if it still runs with them. It copies
// them to dir, which must exist for as long as f.Paths is used. The model's code chooses the paths that are read, so the
// caller must have no more permissions than that code.
func (f *Found) IncludeWorkingCopies(ctx context.Context, dir string) {
	paths := make(map[string]string)
	var notes []string
	for _, c := range f.Description.WorkingCopies {
		copied, err := copyModule(c, dir)
		if err != nil {
			f.Notes = append(f.Notes, fmt.Sprintf("%s is not stored with the model: %v", c.Module, err))
			continue
		}
		maps.Copy(paths, copied)
		notes = append(notes, fmt.Sprintf("%s is stored with the model, from the working copy %s", c.Module, c.Path))
	}
	if len(paths) == 0 {
		return
	}
	maps.Copy(paths, f.Paths)
	whole, err := probeTorch(ctx, "the test with a copy failed", paths)
	if err != nil {
		f.Notes = append(f.Notes, fmt.Sprintf("no working copy is stored with the model: %v", err))
		return
	}
	f.Paths = paths
	f.Description.Settings = whole.Description.Settings
	f.Description.WorkingCopies = whole.Description.WorkingCopies
	f.Notes = append(f.Notes, notes...)
}

// copyModule copies a package or module to dir, and returns the copies by their names in a model. Unlike links, copies
// reveal code that reads other files of its repository.
func copyModule(c foreign.WorkingCopy, dir string) (map[string]string, error) {
	files, err := workingcopy.Files(c.Path)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(files, workingcopy.IsNative); i >= 0 {
		return nil, fmt.Errorf("%s is compiled for this machine", files[i])
	}
	paths := make(map[string]string)
	var totalBytes int64
	for _, file := range files {
		if info, err := os.Stat(file); err == nil {
			totalBytes += info.Size()
		}
		if totalBytes > maxPackageBytes {
			return nil, fmt.Errorf("it exceeds %d MiB", maxPackageBytes>>20)
		}
		name := strings.ReplaceAll(c.Module, ".", "/") + strings.TrimPrefix(file, c.Path)
		if file == c.Path {
			name += ".py"
		}
		paths[name] = filepath.Join(dir, name)
		if err := copyFile(file, paths[name]); err != nil {
			return nil, err
		}
	}
	return paths, nil
}

func copyFile(source, target string) error {
	content, err := os.ReadFile(source)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
		return err
	}
	return os.WriteFile(target, content, 0o644)
}
