package runs

import (
	"context"
	"encoding/json"
	"path"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/workflow"
)

const (
	// maxDatasetBytes limits the files of a dataset that the leader decodes for a client.
	maxDatasetBytes = 1 << 30
	// maxAssignedRecords limits the number of records in a split's files, if the split's reader keeps about 30 bytes per
	// record in memory.
	maxAssignedRecords = 5_000_000
)

// readDataset streams the records of a split's output as a table. format is a file extension, such as csv.
func (h Handler) readDataset(runName, output, format string, stream weirv1.Control_ReadFileServer) error {
	ctx := stream.Context()
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, runName)
	if err != nil {
		return err
	}
	data, err := c.datasetOf(ctx, run, output)
	if err != nil {
		return err
	}
	name := path.Base(output) + "." + format
	if err := dataloader.CheckWritable(name); err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	listed, err := cas.New(c.Blobs()).Files(ctx, run)
	if err != nil {
		return err
	}
	store := ownership.StoreOfRun(c.Term, run)
	store.AllowFiles(listed)
	open := source.New(store, listed).Within(ownership.AccessOfRun(c.Term, run)).Of(data)
	// The first pass yields the size, by which clients detect truncation, and verifies the files before anything is sent.
	var size byteCounter
	if err := data.WriteTable(ctx, open, name, &size); err != nil {
		return status.Errorf(codes.FailedPrecondition, "%s: %v; %s", output, err, copyAdvice)
	}
	if err := stream.Send(&weirv1.ReadFileResponse{Name: name, Bytes: uint64(size)}); err != nil {
		return err
	}
	return data.WriteTable(ctx, open, name, streamWriter{stream})
}

const copyAdvice = "pass the dataset to a transform step, and fetch that step's table"

// datasetOf returns an output of a split step, such as split.test.
func (c *call) datasetOf(ctx context.Context, run *weirv1.Run, name string) (data dataloader.Dataset, err error) {
	for _, step := range run.GetSteps() {
		output, ok := strings.CutPrefix(name, step.Name+".")
		if !ok || step.Outputs[output] == "" || !workflow.TraitsOf(step.Operator).Splits {
			continue
		}
		value, err := cas.New(ownership.StoreOfRun(c.Term, run)).Resolve(ctx, step.Outputs[output])
		if err != nil {
			return data, err
		}
		if json.Unmarshal([]byte(value), &data) != nil || len(data.Files) == 0 {
			break
		}
		return data, checkDatasetSize(name, data)
	}
	return data, status.Errorf(codes.NotFound, "run %d has no dataset %q", run.GetNumber(), name)
}

// checkDatasetSize rejects a dataset that is too large for the leader to decode.
func checkDatasetSize(name string, data dataloader.Dataset) error {
	bytes, records := int64(0), 0
	for _, f := range data.Files {
		bytes, records = bytes+f.Bytes, records+f.Records
	}
	switch {
	case bytes > maxDatasetBytes:
		return status.Errorf(codes.FailedPrecondition, "%s: its files are larger than %d GiB; %s", name, maxDatasetBytes>>30, copyAdvice)
	case records > maxAssignedRecords && data.Selection.DependsOnAllRecords():
		return status.Errorf(codes.FailedPrecondition, "%s: a stratified, grouped or cross-validation split has more than %d records; %s",
			name, maxAssignedRecords, copyAdvice)
	}
	return nil
}

// byteCounter counts the bytes that are written to it.
type byteCounter int64

func (n *byteCounter) Write(p []byte) (int, error) {
	*n += byteCounter(len(p))
	return len(p), nil
}
