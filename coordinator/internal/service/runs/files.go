package runs

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/command/download"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/modelfiles"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/coordinator/mlflow"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// fileChunkBytes is the maximum file content in one message.
const fileChunkBytes = 1 << 20

// ReadFile streams a run's output file, a model or a request log, because clients have no credentials for the blob
// store. An output such as split.test:csv requests the records of a dataset in that format.
func (h Handler) ReadFile(request *weirv1.ReadFileRequest, stream weirv1.Control_ReadFileServer) error {
	ctx := stream.Context()
	if auth.CallOf(ctx).OwnRun != "" {
		if !h.newCall(ctx).tracker.IsOwnArtifact(ctx, request.GetArtifact()) {
			return status.Error(codes.PermissionDenied, mlflow.OwnRunOnly)
		}
		request = &weirv1.ReadFileRequest{Artifact: request.GetArtifact()}
	}
	if request.GetModel() != "" {
		return h.readModel(request.GetModel(), stream)
	}
	if request.GetDeployment() != "" {
		return h.readRequests(request.GetDeployment(), request.GetSince().AsTime(), stream)
	}
	if output, format, ok := strings.Cut(request.GetOutput(), ":"); ok {
		// A logged artifact may also have a colon in its name.
		if err := h.readDataset(request.GetRun(), output, format, stream); status.Code(err) != codes.NotFound {
			return err
		}
	}
	d, err := h.openOutput(ctx, request)
	if err != nil {
		return err
	}
	file := d.File
	message := &weirv1.ReadFileResponse{Name: file.Name, Bytes: uint64(file.Bytes), Folder: file.Folder, Executable: file.Executable, Warnings: d.Warnings}
	for buffer := make([]byte, fileChunkBytes); ; {
		if err := stream.Send(message); err != nil {
			return err
		}
		n, err := io.ReadFull(d.Content, buffer)
		if n == 0 && errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
			return err
		}
		message = &weirv1.ReadFileResponse{Content: buffer[:n]}
	}
}

// openOutput opens an output file of a run, or else an output value as JSON, or else what salvage finds.
func (h Handler) openOutput(ctx context.Context, request *weirv1.ReadFileRequest) (download.Download, error) {
	c := h.newCall(ctx)
	file, notFound := h.findFile(ctx, request)
	if notFound == nil {
		return openFile(ctx, c.Blobs(), file)
	}
	if status.Code(notFound) != codes.NotFound || request.GetArtifact() != "" {
		return download.Download{}, notFound
	}
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return download.Download{}, notFound
	}
	if value := valueOfOutput(run, request.GetOutput()); value != "" {
		return c.openValue(ctx, run, request.GetOutput(), value)
	}
	return c.salvage(ctx, run, request.GetOutput(), notFound)
}

// openFile opens a stored file, if the scope of store includes it.
func openFile(ctx context.Context, store blob.Store, file cas.File) (download.Download, error) {
	content, err := cas.New(store).Open(ctx, file.Digest)
	return download.Download{File: file, Content: content}, err
}

// openValue opens the value of an output as a JSON file.
func (c *call) openValue(ctx context.Context, run *weirv1.Run, name, value string) (download.Download, error) {
	content, err := cas.New(ownership.StoreOfRun(c.Term, run)).Splice(ctx, value)
	if err != nil {
		return download.Download{}, fmt.Errorf("read output %s of run %d: %w", name, run.Number, err)
	}
	d := download.Download{File: cas.File{Name: path.Base(name + ".json"), Bytes: int64(len(content))}, Content: bytes.NewReader(content)}
	if step, isModel := strings.CutSuffix(name, ".model"); isModel && workflow.TraitsOf(runview.Step(run, step).GetOperator()).BuiltInLoop() {
		d.Warnings = []string{name + " only describes the model, and has no weights; " + pullAdvice}
	}
	return d, nil
}

// valueOfOutput returns the named output, or "" if there is none. It covers the outputs of the workflow, commands, loops
// and sub-workflows, and outputs that are kept in the blob store. Other operators are left out: a user who fetches
// train.model expects the model, not its description.
func valueOfOutput(run *weirv1.Run, name string) string {
	for _, step := range run.GetSteps() {
		output, ok := strings.CutPrefix(name, step.Name+".")
		if !ok {
			continue
		}
		value := workflow.StepOutputs(step)[output]
		if value != "" && (step.Children != nil || workflow.TraitsOf(step.Operator).RunsCommand || workflow.IsStored(value)) {
			return value
		}
	}
	return run.GetOutputs()[name]
}

// findFile finds an output file of a step, or a logged artifact.
func (h Handler) findFile(ctx context.Context, request *weirv1.ReadFileRequest) (cas.File, error) {
	c := h.newCall(ctx)
	if owner, name, logged := strings.Cut(request.GetArtifact(), "/"); logged {
		if err := c.tracker.CheckFileAccess(ctx, owner); err != nil {
			return cas.File{}, err
		}
		found, err := mlflow.Find(ctx, c.Blobs(), owner, name)
		return cas.File{Name: name, Digest: found.Digest, Bytes: found.Bytes}, err
	}
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return cas.File{}, err
	}
	file, err := fileOf(run, request.GetOutput())
	if err != nil && run.GetLogged() != nil {
		if found, logged := mlflow.Find(ctx, c.Blobs(), run.Id, request.GetOutput()); logged == nil {
			return cas.File{Name: path.Base(found.Path), Digest: found.Digest, Bytes: found.Bytes}, nil
		}
	}
	if err == nil { // A command can write any digest into its outputs.
		err = cas.New(ownership.StoreOfRun(c.Term, run)).CheckRead(ctx, file.Digest)
	}
	return file, err
}

// maxSuggestedFiles bounds the files that an error lists, because a loop has one per item.
const maxSuggestedFiles = 50

// fileOf finds a file output of a step, such as clean.table, or of the workflow, such as table. Files in a list from a
// loop are addressed as table[0].
func fileOf(run *weirv1.Run, name string) (cas.File, error) {
	files := make(map[string]cas.File)
	add := func(name, value string) {
		var file cas.File
		var list []cas.File
		if json.Unmarshal([]byte(value), &file) == nil && file.Name != "" {
			files[name] = file
		} else if json.Unmarshal([]byte(value), &list) == nil {
			for i, file := range list {
				if file.Name != "" {
					files[fmt.Sprintf("%s[%d]", name, i)] = file
				}
			}
		}
	}
	var advice []string
	for _, step := range run.GetSteps() {
		outputs := workflow.StepOutputs(step)
		for output, value := range outputs {
			add(step.GetName()+"."+output, value)
		}
		if step.Checkpoint.GetFile() != "" {
			advice = append(advice, fmt.Sprintf("%s.%s is the newest checkpoint of that step", step.Name, checkpointOutput))
		}
		if step.Children != nil && strings.HasPrefix(name, step.Name+".") {
			advice = append(advice, fmt.Sprintf("step %s keeps only the outputs that the workflow references, once it has succeeded (available: %s)",
				step.Name, cmp.Or(strings.Join(slices.Sorted(maps.Keys(outputs)), ", "), "none")))
		}
	}
	for output, value := range run.GetOutputs() {
		add(output, value)
	}
	if file, known := files[name]; known {
		return file, nil
	}
	if children := runview.ChildrenHint(run); children != "" {
		advice = append(advice, children)
	}
	if len(files) > 0 {
		names := slices.Sorted(maps.Keys(files))
		if len(names) > maxSuggestedFiles {
			names = append(names[:maxSuggestedFiles], "…")
		}
		advice = append(advice, "available files: "+strings.Join(names, ", "))
	}
	if advice == nil {
		return cas.File{}, status.Errorf(codes.NotFound, "run %d has no output files; a command step declares them with the 'files' setting", run.GetNumber())
	}
	return cas.File{}, status.Errorf(codes.NotFound, "run %d has no file %q; %s", run.GetNumber(), name, strings.Join(advice, "; "))
}

// readModel streams the files of a model version as a tar archive.
func (h Handler) readModel(ref string, stream weirv1.Control_ReadFileServer) error {
	ctx := stream.Context()
	name, ok := workflow.ParseName(ref)
	if !ok {
		return status.Errorf(codes.InvalidArgument, "invalid model version %q; use a form such as digits@3, digits@latest or digits@champion", ref)
	}
	var use *weirv1.NameUse
	var version *weirv1.ModelVersion
	var missing error
	err := h.newCall(ctx).Read(ctx, func(m *state.Machine) {
		if use, missing = m.Find(access.KindModel, name); missing != nil {
			return
		}
		for _, v := range m.Models(name.Base) {
			if v.GetVersion() == use.GetVersion() {
				version = v
			}
		}
	})
	if err = errors.Join(err, missing); err != nil {
		return err
	}
	dir := fmt.Sprintf("%s-%d", version.GetModel(), version.GetVersion())
	if err := stream.Send(&weirv1.ReadFileResponse{Name: dir, Folder: true}); err != nil {
		return err
	}
	archive := tar.NewWriter(streamWriter{stream})
	if err := writeModel(ctx, h.newCall(ctx).Blobs(), version, archive); err != nil {
		return fmt.Errorf("model %s@%d: %w", version.GetModel(), version.GetVersion(), err)
	}
	return archive.Close()
}

// writeModel archives the files of a version.
func writeModel(ctx context.Context, store blob.Store, version *weirv1.ModelVersion, archive *tar.Writer) error {
	files, err := modelfiles.Of(ctx, store, version)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(slices.Values(files.Own)) {
		content, err := files.Read(ctx, store, name)
		if err != nil {
			return err
		}
		err = addToArchive(archive, name, int64(len(content)), bytes.NewReader(content))
		if err == nil && name == model.WeightsFile {
			err = modelfiles.VerifyWeights(ctx, store, version, content)
		}
		if err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(files.Shared)) {
		if err := addObject(ctx, store, archive, name, files.Shared[name]); err != nil {
			return err
		}
	}
	return nil
}

// addObject appends a content-addressed object as a file.
func addObject(ctx context.Context, store blob.Store, archive *tar.Writer, name, digest string) error {
	content, err := cas.New(store).Open(ctx, digest)
	if err != nil {
		return err
	}
	return addToArchive(archive, name, content.Size(), content)
}

// addToArchive appends a regular file. Its metadata is fixed, so that archives are reproducible.
func addToArchive(archive *tar.Writer, name string, size int64, content io.Reader) error {
	header := &tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size, Mode: 0o644, ModTime: cas.ArchiveTime, Format: tar.FormatPAX}
	if err := archive.WriteHeader(header); err != nil {
		return err
	}
	_, err := io.Copy(archive, content)
	return err
}

// streamWriter is an io.Writer that sends its input in messages of at most fileChunkBytes.
type streamWriter struct{ stream weirv1.Control_ReadFileServer }

func (s streamWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), fileChunkBytes)
		if err := s.stream.Send(&weirv1.ReadFileResponse{Content: rest[:n]}); err != nil {
			return 0, err
		}
		rest = rest[n:]
	}
	return len(p), nil
}

// maxRequestLogBytes is an upper bound on the size of a request log file.
const maxRequestLogBytes = 1 << 30

// readRequests streams the request log of a deployment as a tar archive. The log outlives the deployment.
func (h Handler) readRequests(deployment string, since time.Time, stream weirv1.Control_ReadFileServer) error {
	ctx := stream.Context()
	dir := route.RequestLogDir(deployment) + "/"
	if err := blob.CheckPrefix(dir); err != nil {
		return status.Errorf(codes.InvalidArgument, "invalid deployment name %q", deployment)
	}
	if c := h.newCall(ctx); c.Teams() != nil { // Another team may have had the name before.
		var d *weirv1.Deployment
		var missing error
		if err := c.Read(ctx, func(m *state.Machine) { d, missing = stateview.FindDeployment(m, deployment) }); err != nil || missing != nil {
			return errors.Join(err, missing)
		}
		since = wait.Later(since, d.CreatedAt.AsTime())
	}
	objects, err := h.newCall(ctx).Blobs().List(ctx, dir)
	if err != nil {
		return err
	}
	sent := false
	archive := tar.NewWriter(streamWriter{stream})
	for _, found := range objects {
		if found.Modified.Before(since) {
			continue
		}
		if !sent {
			if err := stream.Send(&weirv1.ReadFileResponse{Name: deployment + "-requests", Folder: true}); err != nil {
				return err
			}
			sent = true
		}
		content, err := h.newCall(ctx).Blobs().Get(ctx, found.Key, maxRequestLogBytes)
		if err != nil {
			return err
		}
		if err := addToArchive(archive, path.Base(found.Key), int64(len(content)), bytes.NewReader(content)); err != nil {
			return err
		}
	}
	if !sent {
		return status.Errorf(codes.NotFound, "no logged requests for %s in that period: %s", deployment, noRequestsReason(h.newCall(ctx), deployment))
	}
	return archive.Close()
}

// noRequestsReason explains an empty request log.
func noRequestsReason(c *call, deployment string) string {
	var d *weirv1.Deployment
	c.View(func(m *state.Machine) { d, _ = stateview.FindDeployment(m, deployment) }) // It may have been removed.
	if d.GetSettings().GetLog() > 0 {
		return "the request log is enabled and is written once a minute; send requests and try again after a minute"
	}
	return "enable the request log by setting a sampling rate such as 'log: 0.1', then wait a minute"
}
