package source

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

const (
	// listSuffix ends the name of a stored file that is a JSON list of other stored files. Unlike the archive of a
	// directory, it does not copy their content.
	listSuffix   = ".weir-files"
	maxListBytes = 256 << 20
)

// PutList stores a list of stored files. A step that is given the result as a table reads them all.
func PutList(ctx context.Context, store blob.Store, name string, files []cas.File) (cas.File, error) {
	content, err := json.Marshal(files)
	if err != nil {
		return cas.File{}, err
	}
	digests := make([]string, len(files))
	for i, f := range files {
		digests[i] = f.Digest
	}
	ref, err := cas.New(store).Put(ctx, content, digests...)
	return cas.File{Name: name + listSuffix, Bytes: ref.Bytes, Digest: ref.Digest}, err
}

// readList returns the paths of the files that PutList has stored.
func (f *Files) readList(ctx context.Context, digest, name string) (listing Listing, err error) {
	var files []cas.File
	content, err := cas.New(f.store).Get(ctx, digest, maxListBytes)
	if err == nil {
		err = json.Unmarshal(content, &files)
	}
	if err != nil {
		return listing, fmt.Errorf("read %s: %w", name, err)
	}
	for _, file := range files {
		listing.Paths = append(listing.Paths, PathOf(file))
	}
	return listing, nil
}
