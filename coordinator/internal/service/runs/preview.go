package runs

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
)

// The limits of a preview. They are documented in profile.proto and docs/guides/console.md.
const (
	maxPreviewRecords    = 200
	maxPreviewColumns    = 100
	maxPreviewValueBytes = 200
	// maxPreviewBytes ends a preview of long values early, well below the size limit of a message.
	maxPreviewBytes = 1 << 20
	// previewTimeout bounds the preview of a format whose columns are known only after every record has been read.
	previewTimeout = 10 * time.Second
)

var errPreviewFull = errors.New("the preview is full")

// PreviewTable returns the first records of a table that a run has output or logged.
func (h Handler) PreviewTable(ctx context.Context, request *weirv1.PreviewTableRequest) (*weirv1.PreviewTableResponse, error) {
	file, err := h.findFile(ctx, &weirv1.ReadFileRequest{Run: request.GetRun(), Output: request.GetOutput()})
	if err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	response, err := previewTable(limited, h.newCall(ctx).Blobs(), file)
	if _, isStatus := status.FromError(err); isStatus { // also if err is nil
		return response, err
	}
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case limited.Err() != nil:
		return nil, status.Errorf(codes.FailedPrecondition, "%s: reading the first records takes too long; download the file instead", file.Name)
	}
	message := strings.ReplaceAll(err.Error(), source.PathOf(cas.File{Digest: file.Digest}), "")
	return nil, status.Error(codes.InvalidArgument, strings.ToValidUTF8(message, "\uFFFD"))
}

// previewTable reads the start of a stored file or directory, in any format that datasets may have.
func previewTable(ctx context.Context, store blob.Store, file cas.File) (*weirv1.PreviewTableResponse, error) {
	files := source.New(store, nil).Within(source.Access{StoredOnly: true})
	table, err := files.Table(ctx, edition.Newest, dataloader.Preparation{}, source.PathOf(file))
	if err != nil {
		return nil, err
	}
	for i := range table.Files {
		table.Files[i].SHA256 = "" // Verifying a digest would read the whole file.
	}
	records, err := dataloader.NewSource(table.Files, nil, nil)
	if err != nil {
		return nil, err
	}
	records.NestedAsJSON = true
	names, err := records.Names(ctx, files.Open)
	if err != nil {
		return nil, err
	}
	shown := names[:min(len(names), maxPreviewColumns)]
	response := &weirv1.PreviewTableResponse{TotalColumns: uint32(len(names))}
	size := 0
	shorten := func(values []string) []string {
		short := make([]string, len(values))
		for i, value := range values {
			if len(value) > maxPreviewValueBytes {
				value = strings.ToValidUTF8(value[:maxPreviewValueBytes], "") + "…"
			}
			short[i] = strings.ToValidUTF8(value, "\uFFFD") // Protobuf strings must be valid.
			size += len(short[i])
		}
		return short
	}
	response.Columns = shorten(shown)
	err = records.Read(ctx, files.Open, shown, func(fields []string, _ *dataloader.Place) error {
		if len(response.Records) == maxPreviewRecords || size > maxPreviewBytes {
			response.MoreRecords = true
			return errPreviewFull
		}
		response.Records = append(response.Records, &weirv1.PreviewRecord{Values: shorten(fields)})
		return nil
	})
	if err != nil && !response.MoreRecords {
		return nil, err
	}
	return response, nil
}
