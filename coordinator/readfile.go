package coordinator

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/mlflow"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// sentAtOnce is how much of a file travels in one message.
const sentAtOnce = 1 << 20

// ReadFile sends what a step has handed on. People have no key to the blob store.
func (s *controlService) ReadFile(request *weirv1.ReadFileRequest, stream weirv1.Control_ReadFileServer) error {
	ctx := stream.Context()
	if request.GetModel() != "" {
		return s.readModel(request.GetModel(), stream)
	}
	if request.GetDeployment() != "" {
		return s.readRequests(request.GetDeployment(), request.GetSince().AsTime(), stream)
	}
	file, content, err := s.openOutput(ctx, request)
	if err != nil {
		return err
	}
	defer content.Close() // was only read
	message := &weirv1.ReadFileResponse{Name: file.Name, Bytes: uint64(file.Bytes), Folder: file.Folder, Executable: file.Executable}
	for buffer := make([]byte, sentAtOnce); ; {
		if err := stream.Send(message); err != nil {
			return err
		}
		n, err := io.ReadFull(content, buffer)
		if n == 0 && errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
			return err
		}
		message = &weirv1.ReadFileResponse{Content: buffer[:n]}
	}
}

// openOutput opens a file of a run, or else an output that is a value, as JSON.
func (s *controlService) openOutput(ctx context.Context, request *weirv1.ReadFileRequest) (cas.File, io.ReadCloser, error) {
	file, notFound := s.findFile(ctx, request)
	if notFound == nil {
		content, err := cas.In(s.blobs).Open(ctx, file.Digest)
		return file, content, err
	}
	if status.Code(notFound) != codes.NotFound || request.GetArtifact() != "" {
		return file, nil, notFound
	}
	run, err := callOf(ctx).term.findRun(ctx, request.GetRun())
	value := valueOfOutput(run, request.GetOutput())
	if err != nil || value == "" {
		return file, nil, notFound
	}
	content, err := cas.In(s.storeOfRun(run)).Splice(ctx, value)
	if err != nil {
		return file, nil, fmt.Errorf("read output %s of run %d: %w", request.GetOutput(), run.Number, err)
	}
	return cas.File{Name: path.Base(request.GetOutput() + ".json"), Bytes: int64(len(content))}, io.NopCloser(bytes.NewReader(content)), nil
}

// valueOfOutput returns an output of the workflow or of a command, or one in the blob store; "" if there is none. Other
// operators are left out: a user who fetches train.model expects the model, and not its description.
func valueOfOutput(run *weirv1.Run, name string) string {
	for _, step := range run.GetSteps() {
		output, ok := strings.CutPrefix(name, step.Name+".")
		if value := step.Outputs[output]; ok && value != "" && (workflow.TraitsOf(step.Operator).RunsCommand || workflow.IsStored(value)) {
			return value
		}
	}
	return run.GetOutputs()[name]
}

// findFile finds what a step has handed on, or a program has logged.
func (s *controlService) findFile(ctx context.Context, request *weirv1.ReadFileRequest) (cas.File, error) {
	if owner, name, logged := strings.Cut(request.GetArtifact(), "/"); logged {
		if err := callOf(ctx).term.seesFilesOf(ctx, owner); err != nil {
			return cas.File{}, err
		}
		found, err := mlflow.Find(ctx, s.blobs, owner, name)
		return cas.File{Name: name, Digest: found.Digest, Bytes: found.Bytes}, err
	}
	run, err := callOf(ctx).term.findRun(ctx, request.GetRun())
	if err != nil {
		return cas.File{}, err
	}
	file, err := fileOf(run, request.GetOutput())
	if err != nil && run.GetLogged() != nil {
		if found, logged := mlflow.Find(ctx, s.blobs, run.Id, request.GetOutput()); logged == nil {
			return cas.File{Name: path.Base(found.Path), Digest: found.Digest, Bytes: found.Bytes}, nil
		}
	}
	if err == nil { // A command can write any digest into its outputs.
		err = cas.In(s.storeOfRun(run)).CheckRead(ctx, file.Digest)
	}
	return file, err
}

// fileOf finds an output that is a file: of a step, such as clean.table, or of the workflow, such as table. Where a loop has made a list of
// them, table[0] is the first one.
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
	for _, step := range run.GetSteps() {
		for output, value := range step.GetOutputs() {
			add(step.GetName()+"."+output, value)
		}
	}
	for output, value := range run.GetOutputs() {
		add(output, value)
	}
	if file, known := files[name]; known {
		return file, nil
	}
	if len(files) == 0 {
		return cas.File{}, status.Errorf(codes.NotFound, "run %d has no output files; a command step declares them with the 'files' setting", run.GetNumber())
	}
	return cas.File{}, status.Errorf(codes.NotFound, "run %d has no file %q; available files: %s", run.GetNumber(), name, strings.Join(slices.Sorted(maps.Keys(files)), ", "))
}
