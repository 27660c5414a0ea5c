package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// StoreData is StoreDataWithWarnings without the warnings.
func StoreData(ctx context.Context, control weirv1.ControlClient, names []string, progress Progress) (*weirv1.NamedVersion, error) {
	version, _, err := StoreDataWithWarnings(ctx, control, names, progress)
	return version, err
}

// StoreDataWithWarnings uploads files as one dataset version. Steps receive it as a file, or as a directory if there
// are several files. Each name is a path, directory or glob; subdirectories are preserved. The warnings list the files
// that were skipped.
func StoreDataWithWarnings(ctx context.Context, control weirv1.ControlClient, names []string, progress Progress) (
	_ *weirv1.NamedVersion, warnings []string, err error,
) {
	list, err := listData(ctx, names)
	if err != nil {
		return nil, nil, err
	}
	version, err := storeFiles(ctx, control, list.dir, list.files, progress)
	return version, append(list.warnings, list.partial...), err
}

// StoreAppendix uploads files for AddVersionRequest.Append, and returns the value of that field. Unlike StoreData, it
// keeps the key=value directories that directly contain the files, so that a single partition can be appended. A partition
// whose directory is named replaces the dataset's files in that partition.
func StoreAppendix(ctx context.Context, control weirv1.ControlClient, names []string, progress Progress) (value string, warnings []string, err error) {
	list, err := listData(ctx, names)
	if err != nil {
		return "", nil, err
	}
	for isPartition(list.dir) {
		list.dir = filepath.Dir(list.dir)
	}
	version, err := storeFiles(ctx, control, list.dir, list.files, progress)
	if err != nil {
		return "", nil, err
	}
	var appendix cas.Appendix
	if err := json.Unmarshal([]byte(version.Value), &appendix); err != nil {
		return "", nil, err
	}
	for _, partition := range list.partitions {
		appendix.Partitions = append(appendix.Partitions, strings.Join(source.Relative(list.dir, partition), "/"))
	}
	encoded, err := json.Marshal(appendix)
	return string(encoded), list.warnings, err
}

func isPartition(dir string) bool { return strings.Index(filepath.Base(dir), "=") > 0 }

// dataList holds the files of a dataset version.
type dataList struct {
	// dir contains all files.
	dir   string
	files []*weirv1.InputFile
	// partitions are the key=value directories that are listed whole, and not just by some of their files.
	partitions []string
	// warnings list the files that were skipped, and partial the directories of which only the table is stored.
	warnings, partial []string
}

func listData(ctx context.Context, names []string) (list dataList, err error) {
	var roots []string
	for _, name := range names {
		if bucket.IsURL(name) {
			return list, fmt.Errorf("%s: files in a bucket can change, so they cannot be registered as a dataset; "+
				"declare the URL as a workflow input of type 'file'", name)
		}
		absPath, found, listing, err := listFiles(ctx, ".", name, nil, nil)
		if err := cmp.Or(err, listing.Unsupported, listing.Incomplete); err != nil {
			return list, err
		}
		root := found[0].GetPath() // The loop climbs to the top-level entry of the named directory.
		for range len(source.Relative(absPath, root)) - 1 {
			root = filepath.Dir(root)
		}
		list.files = append(list.files, found...)
		list.partitions = append(list.partitions, wholePartitions(absPath, found)...)
		list.warnings = append(list.warnings, listing.Warnings...)
		list.partial = append(list.partial, partialDirectoryWarnings(ctx, absPath, found)...)
		roots = append(roots, root)
	}
	list.dir = source.CommonDirectory(roots)
	return list, nil
}

// wholePartitions returns the key=value directories of the files that a path or a glob has matched by one of their directories.
func wholePartitions(pattern string, files []*weirv1.InputFile) (partitions []string) {
	for _, file := range files {
		matchesFile, _ := filepath.Match(pattern, file.GetPath())
		if dir := filepath.Dir(file.GetPath()); isPartition(dir) && !matchesFile && pattern != file.GetPath() {
			partitions = append(partitions, dir)
		}
	}
	return slices.Compact(partitions)
}

// storeFiles uploads files under dir as a dataset version: a single file as it is, several as an archive.
func storeFiles(ctx context.Context, control weirv1.ControlClient, dir string, files []*weirv1.InputFile, progress Progress) (*weirv1.NamedVersion, error) {
	set := cas.File{Name: filepath.Base(files[0].GetPath())}
	if len(files) == 1 && filepath.Dir(files[0].GetPath()) == dir {
		if err := Upload(ctx, control, files, progress); err != nil {
			return nil, err
		}
		set.Digest, set.Bytes = files[0].GetSha256(), int64(files[0].GetBytes())
	} else {
		members := make([]string, len(files))
		u := newUploader(control, progress)
		for i, file := range files {
			members[i] = strings.Join(source.Relative(dir, file.GetPath()), "/")
			u.total += int64(file.GetBytes())
		}
		if skipped := source.Skipped(members); skipped != "" {
			return nil, fmt.Errorf("%s would not be read as part of a dataset in %s; all files must be in one directory or in its key=value subdirectories; "+
				"to store a directory for commands, use --whole", skipped, dir)
		}
		ref, err := u.archive(ctx, dir, members, cas.Archive)
		if err != nil {
			return nil, err
		}
		set = cas.File{Name: filepath.Base(dir), Folder: true, Digest: ref.Digest, Bytes: ref.Bytes}
	}
	return DataVersion(set)
}

// DataVersion returns the dataset version for a stored file or directory. The caller must set its name.
func DataVersion(set File) (*weirv1.NamedVersion, error) {
	value, err := json.Marshal(set)
	if strings.Contains(string(value), "\\") {
		return nil, errors.Join(err, fmt.Errorf("%s: the file name contains unsupported special characters; rename the file", set.Name))
	}
	return &weirv1.NamedVersion{Kind: "data", Value: string(value), Digest: set.Digest, Bytes: uint64(set.Bytes)}, err
}

// archive uploads the given members of dir as one archive, which pack writes.
func (u *uploader) archive(ctx context.Context, dir string, members []string, pack func(io.Writer, string, []string) error) (cas.Ref, error) {
	// Spool to disk: the archive is written faster than it is sent, and may not fit in memory.
	packed, err := os.CreateTemp("", "weir-data-*")
	if err != nil {
		return cas.Ref{}, err
	}
	defer func() { _ = errors.Join(packed.Close(), os.Remove(packed.Name())) }() // best effort
	if err := pack(packed, dir, members); err != nil {
		return cas.Ref{}, err
	}
	if _, err := packed.Seek(0, io.SeekStart); err != nil {
		return cas.Ref{}, err
	}
	return u.storeStream(ctx, packed, "")
}
