package source

import (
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
	"sync/atomic"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/internal/directory"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// Open opens a bucket URL such as "s3://bucket/file", or a local path.
func Open(ctx context.Context, path string) (dataloader.Input, error) {
	return Access{}.Open(ctx, path)
}

// inputFile is a local file that implements dataloader.Input.
type inputFile struct {
	*os.File
	size int64
}

func (f inputFile) Size() int64 { return f.size }

// storedScheme is the prefix of the path of a step output: "stored:DIGEST/NAME", or "stored:DIGEST/DIR/NAME" for a file
// in a directory. Such a path is valid on every machine.
const storedScheme = cas.PathScheme

// PathOf returns the path of a step output. The path of a directory ends in a slash.
func PathOf(f cas.File) string { return f.Path() }

// StoredFile is the inverse of PathOf. The result has no size.
func StoredFile(path string) (f cas.File, ok bool) {
	name, ok := strings.CutPrefix(path, storedScheme)
	if !ok {
		return f, false
	}
	f.Digest, f.Name, _ = strings.Cut(name, "/")
	f.Name, f.Folder = strings.CutSuffix(f.Name, "/")
	return f, f.Name != "" && !strings.Contains(f.Name, "/")
}

// Files opens the files that a step reads, and downloads those in buckets only once. It is safe for concurrent use.
type Files struct {
	store     blob.Store                   // nil is treated as empty
	known     map[string]*weirv1.InputFile // by path
	submitted []*weirv1.InputFile
	access    Access

	// lastOpened is the step output that was opened last. The files of a directory share its cached chunks; otherwise
	// each small file would cost a whole chunk.
	lastOpened atomic.Pointer[cas.Reader]

	mu       sync.Mutex                 // guards archives
	archives map[string][]archiveMember // index of each directory archive, by digest
}

// New returns the Files of a step: the inputs submitted with its run, and the step outputs in store.
func New(store blob.Store, submitted []*weirv1.InputFile) *Files {
	f := &Files{store: store, submitted: submitted, known: make(map[string]*weirv1.InputFile, len(submitted)), archives: make(map[string][]archiveMember)}
	f.access.downloads = new(bucket.Downloads)
	for _, file := range submitted {
		f.known[file.GetPath()] = file
	}
	return f
}

// Within sets the limits for local files and buckets, and returns f. Call it before f is used.
func (f *Files) Within(access Access) *Files {
	access.downloads = f.access.downloads
	f.access = access
	return f
}

// Of returns an opener for a dataset, which may come from another run. It uses the dataset's digests to find files in
// the blob store.
func (f *Files) Of(data dataloader.Dataset) dataloader.Opener {
	contents := make(map[string]dataloader.File, len(data.Files))
	for _, file := range data.Files {
		contents[file.Path] = file
	}
	f.expect(data.Files)
	return func(ctx context.Context, path string) (dataloader.Input, error) {
		file, ok := contents[path]
		if !ok || f.known[path] != nil || file.SHA256 == "" || strings.HasPrefix(path, storedScheme) {
			return f.Open(ctx, path)
		}
		return f.open(ctx, &weirv1.InputFile{Path: path, Sha256: file.SHA256, Bytes: uint64(file.Bytes)})
	}
}

func (f *Files) expect(files []dataloader.File) {
	paths := make([]string, len(files))
	for i, file := range files {
		paths[i] = file.Path
	}
	f.access.expect(paths)
}

// Open is a dataloader.Opener. A submitted file is read in place if it is unchanged on this machine, and otherwise from
// the blob store.
func (f *Files) Open(ctx context.Context, path string) (dataloader.Input, error) {
	if rest, isStored := strings.CutPrefix(path, storedScheme); isStored {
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
	reader, err := cas.New(f.store).Open(ctx, file.GetSha256())
	if errors.Is(err, blob.ErrNotFound) {
		return f.access.Open(ctx, file.GetPath()) // The reader verifies the digest.
	}
	return reader, err
}

// Has reports whether a file of a dataset can probably still be read. Only reading it verifies its content.
func (f *Files) Has(ctx context.Context, file dataloader.File) bool {
	if submitted := f.known[file.Path]; submitted != nil && submitted.GetSha256() != file.SHA256 { // It has been replaced.
		missing, err := cas.New(f.store).Missing(ctx, []string{file.SHA256})
		return err == nil && len(missing) == 0
	}
	input, err := f.Of(dataloader.Dataset{Files: []dataloader.File{file}})(ctx, file.Path)
	if err != nil {
		return false
	}
	defer input.Close() // read only
	return input.Size() == file.Bytes
}

// InPlace reports whether this machine has the submitted file unchanged, judging by its size and modification time.
// Clients of the first release send no time.
func InPlace(file *weirv1.InputFile) bool { return Access{}.InPlace(file) }

// openStored opens "DIGEST/NAME" or "DIGEST/DIR/NAME".
func (f *Files) openStored(ctx context.Context, name string) (dataloader.Input, error) {
	digest, name, _ := strings.Cut(name, "/")
	reader, err := f.openObject(ctx, digest)
	if err != nil {
		return nil, fmt.Errorf("read step output %s: %w", name, err)
	}
	_, member, inDir := strings.Cut(name, "/")
	if !inDir {
		return reader, nil
	}
	members, err := f.members(ctx, digest)
	if err != nil {
		return nil, err
	}
	if i, ok := findMember(members, member); ok {
		return memberFile{io.NewSectionReader(reader, members[i].Offset, members[i].Bytes)}, nil
	}
	return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
}

// openObject opens a stored file or archive.
func (f *Files) openObject(ctx context.Context, digest string) (reader *cas.Reader, err error) {
	reader = f.lastOpened.Load()
	if reader == nil || reader.Digest() != digest {
		if reader, err = cas.New(f.store).Open(ctx, digest); err != nil {
			return nil, err
		}
		f.lastOpened.Store(reader)
	}
	return reader.Clone(ctx), nil
}

type memberFile struct{ *io.SectionReader }

func (memberFile) Close() error { return nil }

// Find is like the function Find, but also resolves step outputs.
func (f *Files) Find(ctx context.Context, name string) ([]string, error) {
	listing, err := f.list(ctx, name, tableFiles)
	return listing.Paths, err
}

func (f *Files) list(ctx context.Context, name string, which selection) (Listing, error) {
	rest, stored := strings.CutPrefix(name, storedScheme)
	if !stored {
		return f.access.list(ctx, name, which)
	}
	digest, rest, _ := strings.Cut(rest, "/")
	dir, inner, inDir := strings.Cut(rest, "/")
	if !inDir && strings.HasSuffix(dir, listSuffix) {
		return f.readList(ctx, digest, dir)
	}
	if !inDir {
		return Listing{Paths: []string{name}}, nil
	}
	if dir == "." || dir == ".." { // path.Join would remove the scheme, and members would name local files.
		return Listing{}, &fs.PathError{Op: "open", Path: name, Err: fs.ErrInvalid}
	}
	members, err := f.members(ctx, digest)
	if err != nil {
		return Listing{}, err
	}
	root := storedScheme + digest + "/" + dir
	all := make([]*weirv1.InputFile, len(members))
	for i, m := range members {
		all[i] = &weirv1.InputFile{Path: root + "/" + m.Name}
	}
	l := lister{open: f.Open, which: which, tree: func(dir string) (directory.Tree, error) {
		_, _, byDir := groupByDirectory(dir, pathsOf(Select(dir, all)))
		return byDir[dir].tree(), nil
	}}
	inner = path.Join(".", inner) // The name may continue after the directory: "${steps.plan.parts}/*.csv".
	name = path.Join(root, inner)
	var paths []string
	for _, m := range members {
		if matches, err := path.Match(inner, m.Name); inner != "." && (m.Name == inner || (err == nil && matches)) {
			paths = append(paths, root+"/"+m.Name)
		}
	}
	if paths == nil {
		paths = pathsOf(Select(name, all))
	}
	if paths == nil && inner != "." {
		return Listing{}, &fs.PathError{Op: "open", Path: path.Join(dir, inner), Err: fs.ErrNotExist}
	}
	if err = l.addPaths(ctx, name, paths); errors.Is(err, errNoData) || (err == nil && len(l.Paths) == 0) {
		err = noTableError(path.Join(dir, inner), l.image)
	}
	return l.Listing, err
}

func pathsOf(files []*weirv1.InputFile) (paths []string) {
	for _, file := range files {
		paths = append(paths, file.GetPath())
	}
	return paths
}

// HasDigest reads a local file and reports whether it has the submitted digest.
func HasDigest(file *weirv1.InputFile) (bool, error) {
	content, err := os.Open(file.GetPath())
	if err != nil {
		return false, err
	}
	defer content.Close() // read only
	hash := sha256.New()
	_, err = io.Copy(hash, content)
	return hex.EncodeToString(hash.Sum(nil)) == file.GetSha256(), err
}
