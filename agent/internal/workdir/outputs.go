package workdir

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/internal/text/glob"
	"github.com/weir-ml/weir/workflow"
)

// outputsFile is $WEIR_OUTPUTS, in which a command writes values for later steps. The zero value has no outputs.
type outputsFile struct {
	file string
	// limit is the maximum size in bytes; 0 means maxOutputsBytes.
	limit int
}

// maxOutputsBytes bounds a command's outputs in runs that may keep all of them in the replicated state.
const maxOutputsBytes = 1 << 20

// read returns the outputs by name, each as JSON. It reads the file with the permissions of user (SB5), and returns no
// outputs if the file does not exist.
func (o outputsFile) read(user *uid.User) (map[string]string, error) {
	if o.file == "" {
		return nil, nil
	}
	file, err := user.Open(o.file)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("read $WEIR_OUTPUTS: %w", err)
	}
	defer file.Close()
	limit := cmp.Or(o.limit, maxOutputsBytes)
	content, err := io.ReadAll(io.LimitReader(file, int64(limit)+1))
	if err != nil {
		return nil, fmt.Errorf("read $WEIR_OUTPUTS: %w", err)
	}
	if len(content) > limit {
		return nil, fmt.Errorf("the command wrote more than %d bytes to $WEIR_OUTPUTS; write large data to files and output their paths", limit)
	}
	var raw map[string]json.RawMessage
	if err := json.Unmarshal(quoteNonFinite(content), &raw); err != nil {
		return nil, fmt.Errorf("did not write a JSON object to $WEIR_OUTPUTS: %w", err)
	}
	values := make(map[string]string, len(raw))
	for name, value := range raw {
		values[name] = string(value)
	}
	return values, nil
}

// nonFinite matches NaN and Infinity, which Python writes although JSON lacks them. It also matches string literals, so
// that their contents are skipped.
var nonFinite = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|-?\b(?:NaN|Infinity)\b`)

// quoteNonFinite turns non-finite numbers into the strings "NaN", "Infinity" and "-Infinity", as protobuf JSON does.
func quoteNonFinite(content []byte) []byte {
	if !bytes.Contains(content, []byte("NaN")) && !bytes.Contains(content, []byte("Infinity")) {
		return content // the regular expression is slow on large values
	}
	return nonFinite.ReplaceAllFunc(content, func(found []byte) []byte {
		if found[0] == '"' {
			return found
		}
		return []byte(strconv.Quote(string(found)))
	})
}

// maxStoredOutputsBytes bounds $WEIR_OUTPUTS in runs that keep large values in the blob store. A bound is needed because
// an agent holds a value in memory when its step writes or reads that value.
const maxStoredOutputsBytes = 256 << 20

// outputsLimit returns how much a command may write to $WEIR_OUTPUTS. Only runs whose steps record their software have
// a leader that refuses to evaluate a stored value, see inlineOutputs.
func outputsLimit(spec *weirv1.TaskSpec) int {
	if spec.GetPacks() && spec.GetSoftwareCheck() != nil {
		return maxStoredOutputsBytes
	}
	return maxOutputsBytes
}

// inlineOutputs returns the outputs that stay in the replicated state because loops or conditions may evaluate them:
// the smallest ones, as many as fit. The others can still be passed to later steps.
func inlineOutputs(names []string, values map[string]string) []string {
	names = slices.Clone(names)
	slices.SortStableFunc(names, func(m, b string) int { return len(values[m]) - len(values[b]) })
	total := 0
	for i, name := range names {
		total += len(values[name])
		if total > workflow.MaxInlineBytes {
			return names[:i]
		}
	}
	return names
}

// checkInlineSize rejects outputs that are too numerous for the replicated state even with the large ones in the blob
// store.
func checkInlineSize(values map[string]string) error {
	total := 0
	for name, value := range values {
		total += len(name) + len(value)
	}
	if total > 2*workflow.MaxInlineBytes {
		return fmt.Errorf("$WEIR_OUTPUTS: too many outputs (%d); combine them into one list or mapping", len(values))
	}
	return nil
}

// Collect reads the outputs of a command that has succeeded, uploads its files, and returns each output as JSON.
func (m *Manager) Collect(ctx context.Context, spec *weirv1.TaskSpec, w *Dir) (map[string]string, error) {
	values, err := w.outputs.read(w.User)
	if err != nil {
		return nil, err
	}
	if err := w.User.Do(w.removeLinks); err != nil {
		return nil, err
	}
	w.noteChangedInput()
	files := make(map[string]string)
	if edition.Edition(spec.GetEdition()).Has(edition.KeptOutputs) {
		files = w.namedFiles(values)
	}
	for name := range files {
		delete(values, name)
	}
	maps.Copy(files, w.files)
	if notes := w.deletionNotes(values, len(files) > 0); notes != nil {
		if values == nil {
			values = make(map[string]string)
		}
		values["notes"] = string(notes)
	}
	objects := m.outputStore(spec, w)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		file, err := w.putOutput(ctx, objects, files[name])
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("exited successfully, but did not create %s for the output %s", files[name], name)
		}
		if err != nil {
			return nil, err
		}
		encoded, err := json.Marshal(file)
		if err != nil {
			return nil, err
		}
		if values == nil {
			values = make(map[string]string)
		}
		values[name] = string(encoded)
	}
	packing := &weirv1.TaskSpec{Packs: spec.GetPacks(), WholeOutputs: inlineOutputs(spec.GetWholeOutputs(), values)}
	if err := objects.PackOutputs(ctx, packing, values); err != nil {
		return nil, err
	}
	if err := checkInlineSize(values); err != nil {
		return nil, err
	}
	return values, nil
}

// outputStore returns the store for the outputs of a task.
func (m *Manager) outputStore(spec *weirv1.TaskSpec, w *Dir) cas.Store {
	return cas.New(scope.ForTask(m.Store, spec)).ReadingAs(w.User.Do).FollowingLinks()
}

// putOutput stores the file or directory at the path or pattern of an output.
func (w *Dir) putOutput(ctx context.Context, objects cas.Store, pattern string) (cas.File, error) {
	var path string // it may be in the run's private /tmp
	if err := w.User.Do(func() (err error) { path, err = w.resolveOutput(pattern); return err }); err != nil {
		return cas.File{}, err
	}
	file, err := objects.PutFile(ctx, path)
	if err != nil {
		return cas.File{}, fmt.Errorf("store %s: %w", pattern, err)
	}
	return file, nil
}

// namedFiles returns the output values that are paths of files which only the work directory has. A relative path counts only
// if it is a file that the command has written and no output stores, because a plain word may be the name of a directory too.
func (w *Dir) namedFiles(values map[string]string) map[string]string {
	files := make(map[string]string)
	for name, value := range values {
		path, relative, info := w.referencedFile(value)
		if info == nil {
			continue
		}
		isStored := slices.ContainsFunc(slices.Collect(maps.Values(w.files)), func(output string) bool {
			output = filepath.Clean(output)
			return output == "." || strings.HasPrefix(relative+"/", output+"/")
		})
		if filepath.IsAbs(path) || (!isStored && info.Mode().IsRegular() && filepath.Ext(path) != "" && w.isWritten(relative, info)) {
			files[name] = path
		}
	}
	return files
}

// referencedFile returns the path in an output value, as written and relative to the work directory. info is nil unless the value
// is the path of something below that directory.
func (w *Dir) referencedFile(value string) (path, relative string, info fs.FileInfo) {
	if w.Cwd == "" || json.Unmarshal([]byte(value), &path) != nil {
		return "", "", nil
	}
	relative = filepath.Clean(path)
	if filepath.IsAbs(path) {
		relative, _ = filepath.Rel(w.Cwd, path) // Both paths are absolute.
	}
	if filepath.IsLocal(relative) && relative != "." {
		info, _ = os.Lstat(filepath.Join(w.Cwd, relative)) // Most values are no paths.
	}
	return path, relative, info
}

// resolveOutput returns the path of a file output. A pattern such as table.*, which lets the command choose the format,
// must not match more than one file.
func (w *Dir) resolveOutput(path string) (string, error) {
	if !filepath.IsAbs(path) {
		path = filepath.Join(w.Cwd, path)
	}
	found := glob.Find(path)
	if len(found) == 0 {
		return path, nil // the upload reports the missing file
	}
	if len(found) > 1 {
		return "", fmt.Errorf("exited successfully, but created both %s and %s, and an output must match exactly one file",
			filepath.Base(found[0]), filepath.Base(found[1]))
	}
	return found[0], nil
}
