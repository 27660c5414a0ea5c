// Package client connects Go programs to a cluster, and prepares workflows for submission.
//
// Dial connects with the user's saved login and returns a client of the Control API. Prepare, which needs no cluster,
// finds and hashes the input files of a workflow and validates it. Submission.Store then uploads the files that nodes
// cannot access. Uploads go through the coordinators, so clients need no credentials for the blob store.
package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/digestcache"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/text/glob"
	"github.com/weir-ml/weir/workflow"
)

// maxSpecBytes limits the size of a workflow file. It is far larger than any handwritten workflow.
const maxSpecBytes = 1 << 20

// Submission is a validated workflow and the request that submits it.
type Submission struct {
	Workflow *workflow.Workflow
	Request  *weirv1.SubmitRunRequest
	// code lists the code directories of the workflow's command steps.
	code []codeDir
	// locks holds the lock files of the Python environments.
	locks []pythonLock
	// warnings were collected while resolving input files.
	warnings []string
	// partial lists the input directories that commands can only read in place.
	partial []partialInput
}

// Prepare reads a workflow from a YAML or Python file, binds parameters (name=value) to its inputs, and validates
// everything that can be checked before it runs. Every error that it returns is a user error.
func Prepare(ctx context.Context, path string, parameters []string) (*Submission, error) {
	return PrepareWith(ctx, path, Overrides{Parameters: parameters})
}

// Overrides are a caller's changes to a workflow file.
type Overrides struct {
	// Parameters are values of inputs, as name=value.
	Parameters []string
	// Settings maps setting names, such as "train.epochs", to JSON values; see workflow.WriteSettings.
	Settings map[string]string
	// FromRun, if not nil, is the run from which unset inputs are inherited; see PrepareLike.
	FromRun *weirv1.Run
	// Spec, if not empty, is the workflow as YAML. The file then need not exist.
	Spec string
	// NotCode lists files and directories, relative to a code directory, that are not uploaded with it because the
	// setting links replaces them.
	NotCode []string
}

// PrepareWith is like Prepare, but applies overrides first. The submission therefore includes the code, files and Python
// environments that the overrides name. These would be missing if the overrides were added to the request afterward.
func PrepareWith(ctx context.Context, path string, overrides Overrides) (*Submission, error) {
	return prepare(ctx, path, overrides, false)
}

// PrepareOperator is like Prepare for a workflow that will be registered as an operator. Inputs without a default may
// be left unset, since the calling step provides them.
func PrepareOperator(ctx context.Context, path string) (*Submission, error) {
	return prepare(ctx, path, Overrides{}, true)
}

func prepare(ctx context.Context, path string, overrides Overrides, operator bool) (*Submission, error) {
	if overrides.Spec != "" {
		return prepareText(ctx, path, overrides.Spec, overrides, operator)
	}
	if !isPython(path) {
		text, err := readSpec(path)
		if err != nil {
			return nil, err
		}
		return prepareText(ctx, path, text, overrides, operator)
	}
	w, err := readPython(ctx, path)
	if err != nil {
		return nil, err
	}
	path = filepath.Join(filepath.Dir(path), w.Name)
	submission, err := prepareText(ctx, path, w.Text, overrides, operator)
	if err == nil || len(overrides.Settings) == 0 {
		return submission, w.mapError(err)
	}
	// Settings shift the lines of the generated YAML, so an error can be mapped to the Python source only if it also
	// occurs without the settings.
	overrides.Settings = nil
	_, sourceErr := prepareText(ctx, path, w.Text, overrides, operator)
	return nil, cmp.Or(w.mapError(sourceErr), err)
}

// prepareText is like prepare for a workflow that is already in memory. path need not exist; it is used in messages and
// to resolve relative paths.
func prepareText(ctx context.Context, path, text string, overrides Overrides, operator bool) (*Submission, error) {
	if err := workflow.CheckCredentials(path, text, workflow.Options{}); err != nil { // Other errors quote the text.
		return nil, err
	}
	declared, err := workflow.ParseInputs(path, text)
	if err != nil {
		return nil, err
	}
	values, err := typedValues(declared, overrides.Parameters)
	if err != nil {
		return nil, err
	}
	var fromSettings map[string]string
	if len(overrides.Settings) > 0 {
		text, fromSettings, err = workflow.WriteSettings(text, overrides.Settings)
		if err != nil {
			return nil, err
		}
		maps.Copy(values, fromSettings)
	}
	given := slices.Collect(maps.Keys(values))
	baseRun := overrides.FromRun
	request := &weirv1.SubmitRunRequest{RequestId: rand.Text(), SpecName: path, Spec: text, Inputs: values, OwnFolders: true, Like: baseRun.GetId()}
	found := inputReport{hashedEarly: new(atomic.Int64)}
	if baseRun != nil && inheritInputs(ctx, declared, values, baseRun) {
		operator = true // Allow unset inputs: the cluster fills them in.
	}
	for _, input := range declared {
		if input.Kind != workflow.File || isPathOnNodes(ctx, fromSettings[input.Name]) {
			continue
		}
		dir := filepath.Dir(path)
		value, isSet := values[input.Name]
		if isSet {
			dir = "."
		} else {
			value = input.Default
		}
		if value == "" {
			continue // Compile reports the missing value.
		}
		name, files, err := findFiles(ctx, dir, value, &found)
		if err != nil {
			return nil, fmt.Errorf("input %s: %w", input.Name, err)
		}
		values[input.Name] = name
		request.Files = append(request.Files, files...)
	}
	// Nested workflows and their default input files are resolved relative to the file that names them.
	request.Workflows = workflow.Gather(text, func(name string) (string, error) {
		return readSpec(filepath.Join(filepath.Dir(path), filepath.FromSlash(name)))
	})
	options := workflow.Options{Inputs: values, Workflows: request.Workflows, Operator: operator}
	if err := workflow.CheckCredentials(path, text, options); err != nil {
		return nil, err
	}
	w, err := workflow.Compile(path, text, options)
	if err != nil {
		return nil, err
	}
	if defaultFiles := w.DefaultFiles(); len(defaultFiles) > 0 {
		for _, input := range defaultFiles {
			file, _, _ := strings.Cut(input.Name, "#")
			name, files, err := findFiles(ctx, filepath.Join(filepath.Dir(path), filepath.Dir(filepath.FromSlash(file))), input.Default, &found)
			if err != nil {
				return nil, fmt.Errorf("input %s: %w", input.Name, err)
			}
			values[input.Name] = name
			request.Files = append(request.Files, files...)
		}
		if w, err = workflow.Compile(path, text, options); err != nil {
			return nil, err
		}
	}
	if err := checkFormats(ctx, w.Steps(), request.Files); err != nil {
		return nil, err
	}
	if err := found.checkTables(w.Steps()); err != nil {
		return nil, err
	}
	if err := checkColumns(ctx, w, request.Files); err != nil {
		return nil, err
	}
	if err := found.checkSizes(ctx, w, request.Files); err != nil {
		return nil, err
	}
	if err := completeDigests(ctx, request.Files); err != nil {
		return nil, err
	}
	if err := checkQueries(ctx, w, request.Files); err != nil {
		return nil, err
	}
	code, err := findCode(ctx, filepath.Dir(path), request, w.Steps(), overrides.NotCode...)
	if err == nil {
		err = checkClasses(w.Steps(), code)
	}
	if err != nil {
		return nil, err
	}
	// This follows findCode, which omits large inputs: a command may still read these files by their path in the code.
	if err := found.completeDirectories(ctx, w, request); err != nil {
		return nil, err
	}
	locks, err := resolveLocks(ctx, filepath.Dir(path), w, &found)
	if err != nil {
		return nil, err
	}
	found.warnings = slices.Concat(found.warnings, revertedInputWarnings(w, given, baseRun), droppedFlagWarnings(w, baseRun))
	request.Fresh = found.hasUnreadable // Without digests, a cached step could not notice that the objects have changed.
	return &Submission{Workflow: w, Request: request, code: code, locks: locks, warnings: found.warnings, partial: found.partial}, nil
}

// Inputs is InputsWithWarnings without the warnings.
func Inputs(ctx context.Context, file, text string, parameters []string) (map[string]string, []*weirv1.InputFile, error) {
	values, files, _, err := InputsWithWarnings(ctx, file, text, parameters)
	return values, files, err
}

// InputsWithWarnings encodes parameters (name=value) as JSON values for the inputs that a workflow declares, and
// resolves file inputs relative to the working directory. It returns a warning, and no files, for each bucket URL that
// this client cannot read.
func InputsWithWarnings(ctx context.Context, file, text string, parameters []string) (
	values map[string]string, all []*weirv1.InputFile, warnings []string, err error,
) {
	request, warnings, err := overrideInputs(ctx, file, &weirv1.Run{Spec: text}, parameters)
	return request.GetInputs(), request.GetFiles(), warnings, err
}

// OverrideInputs is like InputsWithWarnings for the workflow of an earlier run. The request has only Inputs, Files and
// Fresh, which is set if some files could not be recorded.
func OverrideInputs(ctx context.Context, run *weirv1.Run, parameters []string) (_ *weirv1.SubmitRunRequest, warnings []string, err error) {
	return overrideInputs(ctx, fmt.Sprintf("spec of run %d", run.GetNumber()), run, parameters)
}

func overrideInputs(ctx context.Context, file string, run *weirv1.Run, parameters []string) (*weirv1.SubmitRunRequest, []string, error) {
	declared, err := workflow.ParseInputs(file, run.GetSpec())
	if err != nil {
		return nil, nil, err
	}
	values, err := typedValues(declared, parameters)
	if err != nil {
		return nil, nil, err
	}
	request := &weirv1.SubmitRunRequest{Inputs: values}
	var found inputReport
	for _, input := range declared {
		value, given := values[input.Name]
		if !given || input.Kind != workflow.File {
			continue
		}
		name, files, err := findFiles(ctx, ".", value, &found)
		if err != nil {
			return nil, nil, fmt.Errorf("input %s: %w", input.Name, err)
		}
		values[input.Name] = name
		request.Files = append(request.Files, files...)
	}
	options := workflow.Options{Inputs: values, Workflows: run.GetWorkflows(), Operator: true}
	w, _ := workflow.Compile(file, run.GetSpec(), options) // The cluster, which has all inputs, reports problems.
	if err := found.completeDirectories(ctx, w, request); err != nil {
		return nil, nil, err
	}
	request.Fresh = found.hasUnreadable
	return request, found.warnings, nil
}

func readSpec(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, maxSpecBytes+1))
	if err != nil {
		return "", err
	}
	if len(content) > maxSpecBytes {
		return "", fmt.Errorf("%s: larger than 1 MiB; check that it is a workflow file", path)
	}
	return string(content), nil
}

// typedValues encodes each name=value parameter as JSON of the input's declared type.
func typedValues(declared []workflow.Input, parameters []string) (map[string]string, error) {
	values := make(map[string]string)
	for _, parameter := range parameters {
		name, text, ok := strings.Cut(parameter, "=")
		if !ok {
			return nil, fmt.Errorf("-p %s: expected name=value", parameter)
		}
		if err := workflow.CheckCredentials("", "", workflow.Options{Inputs: map[string]string{name: text}}); err != nil { // Other errors quote the value.
			return nil, err
		}
		i := slices.IndexFunc(declared, func(in workflow.Input) bool { return in.Name == name })
		if i < 0 {
			names := make([]string, len(declared))
			for i := range declared {
				names[i] = declared[i].Name
			}
			return nil, fmt.Errorf("-p %s: the workflow has no such input (available: %s)", name, strings.Join(names, ", "))
		}
		if declared[i].Kind == workflow.List {
			var err error
			if text, err = readList(text); err != nil {
				return nil, fmt.Errorf("-p %s: %w", name, err)
			}
		}
		value, err := declared[i].Encode(text)
		if err != nil {
			return nil, fmt.Errorf("-p %s: %w", name, err)
		}
		values[name] = value
	}
	return values, nil
}

// readList returns the items of a list input as text: the argument itself, or the content of the file for "@FILE".
func readList(argument string) (string, error) {
	path, isFile := strings.CutPrefix(argument, "@")
	if !isFile {
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
			return "", fmt.Errorf("%s is a file; write @%[1]s to read the items from it, or '[%[1]q]' for a list of that name", path)
		}
		return argument, nil
	}
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, maxSpecBytes+1))
	if len(content) > maxSpecBytes {
		return "", fmt.Errorf("%s is larger than 1 MiB, the limit for a list; pass it as a file, and output its items from a step", path)
	}
	return string(content), err
}

// findFiles makes a path or glob absolute and hashes the files that it matches. A URL is returned unchanged. If this
// client cannot read the URL, findFiles only adds a warning, because the steps have other credentials.
func findFiles(ctx context.Context, dir, value string, found *inputReport) (string, []*weirv1.InputFile, error) {
	var name string
	if err := json.Unmarshal([]byte(value), &name); err != nil {
		return "", nil, err
	}
	_, isDeployment := workflow.DeploymentData(name)
	if _, isRegistryName := workflow.ParseName(name); isRegistryName || isDeployment {
		return value, nil, nil // The cluster resolves registry names.
	}
	absPath, files, listing, err := listFiles(ctx, dir, name, checkListSize, found.hashedEarly)
	if bucket.IsAccessError(err) {
		found.hasUnreadable = true
		found.warnings = append(found.warnings, name+": not readable with your own credentials, so the steps read it with the team's or "+
			"the cluster's; its files and columns are not checked at submission, the run records no content digests for it, "+
			"and the step cache does not apply to it")
		return value, nil, nil
	}
	if err != nil && !hasVisibleFiles(ctx, absPath) {
		return "", nil, err
	}
	if found.listed == nil {
		found.listed = make(map[string]listedInput)
	}
	found.listed[absPath] = listedInput{warnings: listing.Warnings, unsupported: cmp.Or(listing.Unsupported, listing.Incomplete), err: err}
	if listing.Unsupported != nil {
		found.warnings = append(found.warnings, "only command steps can use this input: "+listing.Unsupported.Error())
	}
	encoded, err := json.Marshal(absPath)
	return string(encoded), files, err
}

// Files resolves a path, directory, glob or URL relative to dir. It returns the absolute name and the matching files
// with their digests.
func Files(ctx context.Context, dir, name string) (full string, files []*weirv1.InputFile, err error) {
	full, files, _, err = listFiles(ctx, dir, name, nil, nil)
	return full, files, err
}

// concurrentFiles is the number of files that are hashed at a time, which hides the latency of a bucket.
const concurrentFiles = 8

// listFiles implements Files. check, if not nil, can refuse the paths before they are hashed. If the listing
// itself fails, full is set too. hashedEarly is that of hashFiles.
func listFiles(ctx context.Context, dir, name string, check func(name string, paths []string) error, hashedEarly *atomic.Int64) (
	full string, files []*weirv1.InputFile, listing source.Listing, err error,
) {
	full = name
	given, isOtherURL := name, strings.Contains(name, "://") && !bucket.IsURL(name)
	if !bucket.IsURL(name) {
		if !filepath.IsAbs(name) {
			name = filepath.Join(dir, name)
		}
		if full, err = filepath.Abs(name); err != nil {
			return "", nil, listing, err
		}
	}
	if listing, err = source.ListAll(ctx, full); err != nil {
		if !strings.Contains(err.Error(), filepath.Clean(full)) {
			err = fmt.Errorf("%s: %w", full, err)
		}
		return full, nil, listing, err
	}
	if listing.Paths, err = checkData(full, listing.Paths); err != nil {
		return "", nil, listing, err
	}
	if len(listing.Paths) == 0 && isOtherURL {
		return "", nil, listing, fmt.Errorf("%s: no such file; the URL of a bucket starts with s3://, gs:// or azblob://", given)
	}
	if len(listing.Paths) == 0 {
		return "", nil, listing, fmt.Errorf("%s: no such file", full)
	}
	if check != nil {
		if err := check(full, listing.Paths); err != nil {
			return "", nil, listing, err
		}
	}
	if files, err = hashFiles(ctx, listing.Paths, hashedEarly); err != nil {
		return "", nil, listing, err
	}
	return full, files, listing, nil
}

// maxHashedEarly is how many bytes are hashed before a workflow is checked, so that a mistake is reported within seconds.
const maxHashedEarly = 256 << 20

// completeDigests hashes the files that hashFiles has deferred.
func completeDigests(ctx context.Context, files []*weirv1.InputFile) error {
	var positions []int
	var paths []string
	for i, f := range files {
		if f.GetSha256() == "" {
			positions, paths = append(positions, i), append(paths, f.GetPath())
		}
	}
	hashed, err := hashFiles(ctx, paths, nil)
	for i, f := range hashed {
		files[positions[i]] = f
	}
	return err
}

// hashFiles describes files. If hashedEarly is not nil, it counts their bytes, and those beyond maxHashedEarly get no digests.
func hashFiles(ctx context.Context, paths []string, hashedEarly *atomic.Int64) ([]*weirv1.InputFile, error) {
	files := make([]*weirv1.InputFile, len(paths))
	hashing, ctx := errgroup.WithContext(ctx)
	hashing.SetLimit(concurrentFiles)
	for i, path := range paths {
		hashing.Go(func() (err error) {
			if err = ctx.Err(); err == nil {
				files[i], err = hashFile(ctx, path, hashedEarly)
			}
			return err
		})
	}
	if err := hashing.Wait(); err != nil {
		return nil, err
	}
	return files, nil
}

// checkListSize refuses files that cannot be listed in one request.
func checkListSize(name string, paths []string) error {
	const entryBytes = 76 // the minimum size of an InputFile, excluding its path
	size := 0
	for i, path := range paths {
		size += len(path) + entryBytes
		if size > control.MaxMessageBytes {
			return fmt.Errorf("%s has %d files, but one request can list only about %d; use a subset, or register them as a dataset", name, len(paths), i)
		}
	}
	return nil
}

func hashFile(ctx context.Context, path string, hashedEarly *atomic.Int64) (*weirv1.InputFile, error) {
	found := &weirv1.InputFile{Path: path}
	if info, err := os.Stat(path); err == nil {
		if info.IsDir() {
			return nil, fmt.Errorf("%s is a directory; specify the files in it, such as %s", path, filepath.Join(path, "*.csv"))
		}
		found.Executable = info.Mode()&0o111 != 0
		found.Modified = info.ModTime().UnixNano() // before reading, so that a concurrent write is detected
	}
	file, err := source.Open(ctx, path)
	if err != nil {
		return nil, err
	}
	defer file.Close() // read-only
	var cached digestcache.Entry
	if file.Size() >= digestcache.MinBytes {
		if store, err := openUserCache(ctx); err == nil { // Without it, every submission reads the file.
			defer store.Close()
			cached = digestcache.Find(ctx, store, path, file)
		}
	}
	if cached.Digest != "" {
		found.Sha256, found.Bytes = cached.Digest, uint64(file.Size())
		return found, nil
	}
	if hashedEarly != nil && hashedEarly.Add(file.Size()) > maxHashedEarly {
		found.Bytes = uint64(file.Size())
		return found, nil
	}
	hash := sha256.New()
	n, err := io.Copy(hash, file)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	found.Sha256 = hex.EncodeToString(hash.Sum(nil))
	found.Bytes = uint64(n)
	if n == file.Size() {
		cached.Save(ctx, found.Sha256)
	}
	return found, nil
}

// openUserCache opens the store in which this user's submissions remember the digests of files.
func openUserCache(ctx context.Context) (blob.Store, error) {
	dir, err := os.UserCacheDir()
	if err != nil {
		return nil, err
	}
	return blob.Open(ctx, blob.DirectoryURL(filepath.Join(dir, "weir", "inputs")))
}

// checkFormats verifies that every table file that a step reads has an extension of a known format, or is Parquet.
// It skips the steps that state a format, and those with a model, which may have recorded one.
func checkFormats(ctx context.Context, steps []*weirv1.Step, files []*weirv1.InputFile) error {
	open := source.New(nil, files).Open
	for _, step := range steps {
		var config struct{ Data, Test, Read any }
		if traits := workflow.TraitsOf(step.GetOperator()); !traits.ReadsTables || traits.Scores || traits.Predicts {
			continue
		}
		if err := json.Unmarshal([]byte(step.GetConfig()), &config); err != nil {
			return fmt.Errorf("step %s: settings: %w", step.GetName(), err)
		}
		if read, isObject := config.Read.(map[string]any); read["format"] != nil || (config.Read != nil && !isObject) { // A reference may state it too.
			continue
		}
		for _, f := range files {
			for _, setting := range []any{config.Data, config.Test} {
				name, isString := setting.(string)
				if !isString || !glob.Match(name, f.GetPath()) { // Files in a directory were already filtered by extension.
					continue
				}
				if _, err := dataloader.FormatOf(f.GetPath()); err != nil {
					if err := dataloader.RequireParquet(ctx, open, f.GetPath()); err != nil {
						return fmt.Errorf("step %s: data: %w", step.GetName(), err)
					}
				}
			}
		}
	}
	return nil
}

// Warnings returns the problems that do not prevent submission but are probably mistakes.
func (s *Submission) Warnings() []string {
	warnings := slices.Clone(s.warnings)
	if s.Workflow != nil {
		for _, problem := range s.Workflow.Warnings() {
			warnings = append(warnings, workflow.Problems{problem}.Error())
		}
	}
	for _, f := range s.code {
		warnings = append(warnings, f.warnings...)
	}
	return warnings
}

// Progress is called periodically during an upload with the bytes stored so far and the total.
type Progress func(stored, total int64)

// Store uploads the code and the input files that the cluster's nodes cannot access. Call it before sending s.Request.
// If it fails, a second call resumes the upload.
func (s *Submission) Store(ctx context.Context, control weirv1.ControlClient, progress Progress) error {
	u := newUploader(control, progress)
	err := checkInPlace(ctx, control, s.partial)
	if err == nil {
		err = u.storeInputs(ctx, s.Request.Files)
	}
	if err == nil {
		err = u.storeCode(ctx, s)
	}
	if err != nil {
		return fmt.Errorf("upload the run's files: %w", err)
	}
	return nil
}

// PrepareLike is like Prepare, but inputs that have neither a value nor a default inherit their values from an earlier
// run. An inherited file that still exists on this machine is hashed again; otherwise the cluster uses its recorded
// copy.
func PrepareLike(ctx context.Context, path string, parameters []string, baseRun *weirv1.Run) (*Submission, error) {
	return PrepareWith(ctx, path, Overrides{Parameters: parameters, FromRun: baseRun})
}

// inheritInputs adds the inherited values of an earlier run to values. It reports whether it skipped a file input that
// the cluster has to resolve.
func inheritInputs(ctx context.Context, declared []workflow.Input, values map[string]string, baseRun *weirv1.Run) (skipped bool) {
	for _, input := range workflow.InheritedInputs(declared, values, baseRun) {
		if input.Kind == workflow.File && !existsLocally(ctx, input.Value) {
			skipped = true
			continue
		}
		values[input.Name] = input.Value
	}
	return skipped
}

// existsLocally reports whether the value of a file input names files on this machine.
func existsLocally(ctx context.Context, value string) bool {
	var path string
	if json.Unmarshal([]byte(value), &path) != nil || !filepath.IsAbs(path) {
		return false
	}
	listing, err := source.ListAll(ctx, path)
	return (err == nil && len(listing.Paths) > 0) || hasVisibleFiles(ctx, path)
}

// isPathOnNodes reports whether the value of a setting is an absolute path that this machine lacks. Unlike a parameter,
// a setting may name files that only the nodes can read.
func isPathOnNodes(ctx context.Context, value string) bool {
	var path string
	return json.Unmarshal([]byte(value), &path) == nil && filepath.IsAbs(path) && !existsLocally(ctx, value)
}

// revertedInputWarnings returns a warning for each input that the earlier run overrode and that now reverts to its
// unchanged default. given names the inputs that the caller has set.
func revertedInputWarnings(w *workflow.Workflow, given []string, baseRun *weirv1.Run) (warnings []string) {
	if baseRun == nil {
		return nil
	}
	baseInputs, _ := workflow.ParseInputs("", baseRun.GetSpec()) // A run without a valid spec has no inputs to compare.
	for _, input := range w.Inputs() {
		oldValue := baseRun.GetInputs()[input.Name]
		_, isRegistryName := workflow.ParseName(strings.Trim(input.Default, `"`)) // The run recorded the resolved version, not the name.
		if input.Default == "" || oldValue == "" || oldValue == input.Value || (isRegistryName && input.Kind == workflow.File) ||
			slices.Contains(given, input.Name) ||
			!slices.ContainsFunc(baseInputs, func(e workflow.Input) bool { return e.Name == input.Name && e.Default == input.Default }) {
			continue
		}
		warnings = append(warnings, fmt.Sprintf("input %s: using the default %s, but run %d used %.200s; set it with -p to override the default",
			input.Name, input.Value, baseRun.GetNumber(), oldValue))
	}
	return warnings
}
