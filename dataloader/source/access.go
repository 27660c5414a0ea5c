package source

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/security/scope"
)

// Access limits which local files and buckets are read on behalf of a user. The zero value sets no limit, which is right
// for a client that runs as that user.
type Access struct {
	// Buckets decides which buckets are read, and with whose credentials.
	Buckets *bucket.Policy
	// Private directories are never read or listed.
	Private scope.Private
	// PublicOnly limits local files to those that every user of the machine can read.
	PublicOnly bool
	// StoredOnly allows neither local files nor buckets.
	StoredOnly bool

	downloads *bucket.Downloads // nil if every open reads the bucket
}

// deniedError is an error that wraps fs.ErrPermission.
type deniedError string

func (e deniedError) Error() string { return string(e) }

func (deniedError) Unwrap() error { return fs.ErrPermission }

const (
	errPrivate   deniedError = "the path is in the cluster's store or another private directory; use a dataset or a step output, or move the file"
	errNotStored deniedError = "the file is not stored in the cluster"
)

// checkLocal returns an error if access to a local path is denied, whether or not the path exists.
func (a Access) checkLocal(path string) error {
	switch {
	case a.StoredOnly, a.PublicOnly && !uid.IsPublic(path):
		return &fs.PathError{Op: "open", Path: path, Err: errNotStored}
	case a.Private.Contains(path):
		return &fs.PathError{Op: "open", Path: path, Err: errPrivate}
	}
	return nil
}

// Open is like the function Open, subject to the limits of a.
func (a Access) Open(ctx context.Context, path string) (dataloader.Input, error) {
	if bucket.IsURL(path) && !a.StoredOnly {
		if a.downloads != nil {
			return a.downloads.Open(ctx, a.Buckets, path)
		}
		return a.Buckets.OpenObject(ctx, path)
	}
	if err := a.checkLocal(path); err != nil {
		return nil, err
	}
	file, err := uid.FromEnv().Open(path) // Open with the permissions of the run's user.
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err == nil && !a.Private.Allows(path, info) {
		err = &fs.PathError{Op: "open", Path: path, Err: errPrivate}
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return inputFile{file, info.Size()}, nil
}

// expect announces the order in which files will be opened, so that those in buckets are read concurrently.
func (a Access) expect(paths []string) {
	if a.downloads != nil {
		a.downloads.Expect(slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return !bucket.IsURL(path) }))
	}
}

// Find is like the function Find, subject to the limits of a.
func (a Access) Find(ctx context.Context, name string) (paths []string, err error) {
	listing, err := a.list(ctx, name, tableFiles)
	return listing.Paths, err
}

func (a Access) list(ctx context.Context, name string, which selection) (Listing, error) {
	if bucket.IsURL(name) && !a.StoredOnly {
		return a.listObjects(ctx, name, which)
	}
	if err := a.checkLocal(name); err != nil {
		return Listing{}, err
	}
	return a.listLocal(ctx, name, which)
}

// InPlace is like the function InPlace, subject to the limits of a.
func (a Access) InPlace(file *weirv1.InputFile) bool {
	info, err := os.Stat(file.GetPath())
	return err == nil && info.Mode().IsRegular() && info.Size() == int64(file.GetBytes()) &&
		(file.GetModified() == 0 || info.ModTime().UnixNano() == file.GetModified()) &&
		a.checkLocal(file.GetPath()) == nil && uid.FromEnv().CanRead(file.GetPath())
}
