// Package labeling joins the logged requests of a deployment with later feedback, and stores the result as immutable
// Parquet files for training.
//
// Everything is in the blob store, below feedback.LabelDir: the segments of the gateways' journals, a sequence of
// commits, and an index of the files, whose content is in package cas. Nothing goes through Raft. A commit's number can
// be created only once, so each window closes exactly once, even if two leaders overlap (J15).
//
// Start with Files to read the result. The leader calls Manager.Run to produce it.
package labeling

import (
	"context"
	"encoding/json"
	"fmt"
	"path"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/serve/feedback"
	"github.com/weir-ml/weir/serve/traffic"
)

const (
	commitDir = "commits/"
	// IndexDir holds one empty object per file, named by indexFormat: number, records, bytes and digest.
	IndexDir    = "files/"
	indexFormat = "%012d-%d-%d-%s"
)

// File is a file of labeled records.
type File struct {
	cas.File
	// Number ascends, with gaps.
	Number  uint64
	Records int64
}

// Dir returns the blob store directory of a deployment's labeled data.
func Dir(d *weirv1.Deployment) string {
	return feedback.LabelDir(traffic.LabelLogID(d.GetName(), d.GetCreatedAt().AsTime()))
}

// Files returns the labeled files of a deployment that have not expired, oldest first.
func Files(ctx context.Context, store blob.Store, d *weirv1.Deployment) (files []File, err error) {
	objects, err := store.List(ctx, Dir(d)+IndexDir)
	if err != nil {
		return nil, fmt.Errorf("list the labeled files of deployment %s: %w", d.GetName(), err)
	}
	for _, o := range objects {
		f, err := parseEntry(d.GetName(), o.Key)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	return files, nil
}

// parseEntry returns the file that an entry of the index describes.
func parseEntry(deployment, key string) (f File, err error) {
	if _, err := fmt.Sscanf(strings.ReplaceAll(path.Base(key), "-", " "), "%d %d %d %s", &f.Number, &f.Records, &f.Bytes, &f.Digest); err != nil {
		return f, fmt.Errorf("%s is not the name of a labeled file: %w", key, err)
	}
	f.Name = fmt.Sprintf("%s-%012d.parquet", deployment, f.Number)
	return f, nil
}

// Snapshot stores the list of a deployment's current files, and returns the JSON value by which a step reads them.
func Snapshot(ctx context.Context, store blob.Store, d *weirv1.Deployment) (string, error) {
	files, err := Files(ctx, store, d)
	if err != nil {
		return "", err
	}
	if len(files) == 0 {
		return "", fmt.Errorf("deployment %s has no labeled records; "+
			"set 'labels' when you deploy it, send requests with an ID, and wait until their window closes", d.GetName())
	}
	list := make([]cas.File, len(files))
	for i, f := range files {
		list[i] = f.File
	}
	stored, err := source.PutList(ctx, storeOf(store, d), d.GetName(), list)
	if err != nil {
		return "", err
	}
	value, err := json.Marshal(stored)
	return string(value), err
}
