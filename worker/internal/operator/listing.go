package operator

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/worker/internal/learned"
)

// listingName is the name of a stored file that lists the files of a replayed job, in order and ready to be read.
const listingName = "replay.weir-listing"

// putListing stores a list of files, and returns the value that a split accepts as its data.
func putListing(ctx context.Context, store blob.Store, listing learned.Listing) (string, error) {
	content, err := json.Marshal(listing)
	if err != nil {
		return "", err
	}
	ref, err := cas.New(store).Put(ctx, content)
	if err != nil {
		return "", fmt.Errorf("store the files of a replay: %w", err)
	}
	value, err := json.Marshal(cas.File{Name: listingName, Digest: ref.Digest, Bytes: ref.Bytes})
	return string(value), err
}

// readListing returns what putListing has stored. It has no files if data names anything else.
func readListing(ctx context.Context, store blob.Store, data string) (listing learned.Listing, err error) {
	stored, isStored := source.StoredFile(data)
	if !isStored || stored.Name != listingName {
		return listing, nil
	}
	content, err := cas.New(store).Get(ctx, stored.Digest, learned.MaxBytes)
	if err == nil {
		err = json.Unmarshal(content, &listing)
	}
	if err != nil {
		return listing, fmt.Errorf("data: read the files of a replay: %w", err)
	}
	return listing, nil
}
