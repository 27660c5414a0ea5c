package source

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/internal/directory"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// Open opens a file by its own name: "s3://bucket/file", or the path of one on this machine.
func Open(ctx context.Context, path string) (dataloader.Input, error) {
	return Access{}.Open(ctx, path)
}

// inputFile is an open file that knows its size.
type inputFile struct {
	*os.File
	size int64
}

func (f inputFile) Size() int64 { return f.size }

// storedScheme begins the path of a file that a step made: "stored:DIGEST/NAME", and "stored:DIGEST/FOLDER/NAME" for one in a folder. It
// means the same on every machine.
const storedScheme = "stored:"

// PathOf returns the path of a file that a step made. That of a folder ends in a slash.
func PathOf(f cas.File) string {
	name := storedScheme + f.Digest + "/" + f.Name
	if f.Folder {
		name += "/"
	}
	return name
}

// StoredFile returns the file that PathOf has made a path of. It does not know its size.
func StoredFile(path string) (f cas.File, ok bool) {
	name, ok := strings.CutPrefix(path, storedScheme)
	if !ok {
		return f, false
	}
	f.Digest, f.Name, _ = strings.Cut(name, "/")
	f.Name, f.Folder = strings.CutSuffix(f.Name, "/")
	return f, f.Name != "" && !strings.Contains(f.Name, "/")
}

// Files opens the files that a step reads. Its methods may be called from several goroutines at once.
type Files struct {
	store     blob.Store                   // nil has nothing
	known     map[string]*weirv1.InputFile // by path
	submitted []*weirv1.InputFile
	access    Access

	mu      sync.Mutex           // guards folders
	folders map[string][]section // by digest
}

// section is a file in the archive of a folder.
type section struct {
	name          string
	offset, bytes int64
}

// New returns the files of a step: those that were submitted with its run, and what steps have made.
func New(store blob.Store, submitted []*weirv1.InputFile) *Files {
	f := &Files{store: store, submitted: submitted, known: make(map[string]*weirv1.InputFile, len(submitted)), folders: make(map[string][]section)}
	for _, file := range submitted {
		f.known[file.GetPath()] = file
	}
	return f
}

// Within sets the limits for local files and buckets, and returns f. Call it before f is used.
func (f *Files) Within(access Access) *Files {
	f.access = access
	return f
}

// Of returns an opener for a data set, which another run may have described: it says what its files contain.
func (f *Files) Of(data dataloader.Dataset) dataloader.Opener {
	contents := make(map[string]dataloader.File, len(data.Files))
	for _, file := range data.Files {
		contents[file.Path] = file
	}
	return func(ctx context.Context, path string) (dataloader.Input, error) {
		file, ok := contents[path]
		if !ok || f.known[path] != nil || file.SHA256 == "" || strings.HasPrefix(path, storedScheme) {
			return f.Open(ctx, path)
		}
		return f.open(ctx, &weirv1.InputFile{Path: path, Sha256: file.SHA256, Bytes: uint64(file.Bytes)})
	}
}

// Open is a dataloader.Opener. What was submitted is read in place if it is there as it was, and else from the store.
func (f *Files) Open(ctx context.Context, path string) (dataloader.Input, error) {
	if rest, stored := strings.CutPrefix(path, storedScheme); stored {
		return f.openStored(ctx, rest)
	}
	if file := f.known[path]; file != nil {
		return f.open(ctx, file)
	}
	return f.access.Open(ctx, path)
}

func (f *Files) open(ctx context.Context, file *weirv1.InputFile) (dataloader.Input, error) {
	if bucket.IsURL(file.GetPath()) || f.access.InPlace(file) {
		return f.access.Open(ctx, file.GetPath())
	}
	if f.store == nil || file.GetSha256() == "" {
		return f.access.Open(ctx, file.GetPath())
	}
	stored, err := cas.In(f.store).Open(ctx, file.GetSha256())
	if errors.Is(err, blob.ErrNotFound) {
		return f.access.Open(ctx, file.GetPath()) // Whoever reads it compares the digests.
	}
	return stored, err
}

// InPlace reports whether this machine has a file as its submitter saw it, by size and time. Clients of the first release tell no time.
func InPlace(file *weirv1.InputFile) bool { return Access{}.InPlace(file) }

// openStored opens "DIGEST/NAME" or "DIGEST/FOLDER/NAME".
func (f *Files) openStored(ctx context.Context, name string) (dataloader.Input, error) {
	digest, name, _ := strings.Cut(name, "/")
	reader, err := cas.In(f.store).Open(ctx, digest)
	if err != nil {
		return nil, fmt.Errorf("read step output %s: %w", name, err)
	}
	_, member, inFolder := strings.Cut(name, "/")
	if !inFolder {
		return reader, nil
	}
	members, err := f.members(ctx, digest)
	if err != nil {
		return nil, err
	}
	for _, m := range members {
		if m.name == member {
			return folderFile{io.NewSectionReader(reader, m.offset, m.bytes)}, nil
		}
	}
	return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
}

type folderFile struct{ *io.SectionReader }

func (folderFile) Close() error { return nil }

// members returns the files of a folder that a step has made, in the order of the archive.
func (f *Files) members(ctx context.Context, digest string) ([]section, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if members, ok := f.folders[digest]; ok {
		return members, nil
	}
	reader, err := cas.In(f.store).Open(ctx, digest)
	if err != nil {
		return nil, err
	}
	members := []section{}
	for archive := tar.NewReader(reader); ; { // It seeks over the content of files.
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("read a directory archive: %w", err)
		}
		if header.Typeflag != tar.TypeReg {
			continue
		}
		offset, err := reader.Seek(0, io.SeekCurrent)
		if err != nil {
			return nil, err
		}
		members = append(members, section{path.Clean(header.Name), offset, header.Size})
	}
	f.folders[digest] = members
	return members, nil
}

// Find is the function of the same name for all that a step can read.
func (f *Files) Find(ctx context.Context, name string) ([]string, error) {
	listing, err := f.list(ctx, name, false)
	return listing.Paths, err
}

func (f *Files) list(ctx context.Context, name string, flat bool) (Listing, error) {
	rest, stored := strings.CutPrefix(name, storedScheme)
	if !stored {
		return f.access.list(ctx, name, flat)
	}
	digest, rest, _ := strings.Cut(rest, "/")
	folder, inner, inFolder := strings.Cut(rest, "/")
	if !inFolder {
		return Listing{Paths: []string{name}}, nil
	}
	if folder == "." || folder == ".." { // path.Join would remove the scheme, and members would name local files.
		return Listing{}, &fs.PathError{Op: "open", Path: name, Err: fs.ErrInvalid}
	}
	members, err := f.members(ctx, digest)
	if err != nil {
		return Listing{}, err
	}
	root, all := storedScheme+digest+"/"+folder, make([]*weirv1.InputFile, len(members))
	for i, m := range members {
		all[i] = &weirv1.InputFile{Path: root + "/" + m.name}
	}
	l := lister{open: f.Open, flat: flat, tree: func(dir string) (directory.Tree, error) {
		_, _, below := group(dir, pathsOf(Select(dir, all)))
		return below[dir].tree(), nil
	}}
	inner = path.Join(".", inner) // A text may go on behind the folder: "${steps.plan.parts}/*.csv".
	name = path.Join(root, inner)
	var paths []string
	for _, m := range members {
		if matches, err := path.Match(inner, m.name); inner != "." && (m.name == inner || err == nil && matches) {
			paths = append(paths, root+"/"+m.name)
		}
	}
	if paths == nil {
		paths = pathsOf(Select(name, all))
	}
	if paths == nil && inner != "." {
		return Listing{}, &fs.PathError{Op: "open", Path: path.Join(folder, inner), Err: fs.ErrNotExist}
	}
	if err = l.addPaths(ctx, name, paths); errors.Is(err, errNoData) || err == nil && len(l.Paths) == 0 {
		err = noData(path.Join(folder, inner))
	}
	return l.Listing, err
}

func pathsOf(files []*weirv1.InputFile) (paths []string) {
	for _, file := range files {
		paths = append(paths, file.GetPath())
	}
	return paths
}

// HasDigest reads a file of this machine and reports whether it has the content that was submitted.
func HasDigest(file *weirv1.InputFile) (bool, error) {
	content, err := os.Open(file.GetPath())
	if err != nil {
		return false, err
	}
	defer content.Close() // was only read
	hash := sha256.New()
	_, err = io.Copy(hash, content)
	return hex.EncodeToString(hash.Sum(nil)) == file.GetSha256(), err
}
