package command

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

const (
	// The formats of shared checkpoints. The later one is written only if an entry needs it.
	sharedFormat, listFormat = 1, 2
	// treeFile holds the Tree of a version, as JSON.
	treeFile = "tree"
	// MaxTreeBytes bounds an encoded Tree or Part.
	MaxTreeBytes = 128 << 20
	// Transfers is how many files are uploaded or downloaded at once.
	Transfers = 4

	uploadFormat = "%d-%d-%d-%d"
)

func filesPrefix(step string) string { return "checkpoints/" + step + "/files/" }

func (u Upload) prefix(step string) string {
	return filesPrefix(step) + fmt.Sprintf(uploadFormat, u.Try, u.Started, u.Writer, u.Seq) + "/"
}

func (u Upload) open(store blob.Store, step string) cas.Store {
	return cas.New(blob.WithPrefix(store, u.prefix(step)))
}

// Put stores the content of one file of a step's shared checkpoint.
func (u Upload) Put(ctx context.Context, store blob.Store, step string, content io.Reader) (cas.Ref, error) {
	w := u.open(store, step).Writer(ctx)
	if _, err := io.Copy(w, content); err != nil {
		return cas.Ref{}, err
	}
	return w.Close()
}

// PutList is like Put for an entry with IsList, and returns its Digest.
func (u Upload) PutList(ctx context.Context, store blob.Store, step string, content io.ReaderAt, size int64) (string, error) {
	return u.open(store, step).PutList(ctx, content, size)
}

// Discard deletes what a failed upload has stored. Sweep would do so only after the next checkpoint, which may need the space.
func (u Upload) Discard(ctx context.Context, store blob.Store, step string) error {
	return blob.DeleteAll(ctx, store, u.prefix(step))
}

// PutTree stores a shared checkpoint whose files have been uploaded, and returns the record to report to the
// coordinators. committedStep is nil unless the ranks committed it explicitly.
func PutTree(ctx context.Context, store blob.Store, p Location, t Tree, committedStep *uint64) (*weirv1.Checkpoint, error) {
	if err := t.validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidTree, err)
	}
	encoded, _ := json.Marshal(t) // A Tree always encodes.
	if len(encoded) > MaxTreeBytes {
		return nil, fmt.Errorf("%w: its list of files exceeds %d MiB; delete old checkpoints", ErrInvalidTree, MaxTreeBytes>>20)
	}
	m := manifest{File: cas.File{Name: "checkpoints", Folder: true, Digest: t.Digest()}, Shared: sharedFormat, Tree: cas.Digest(encoded), Step: committedStep}
	counted := make(map[Upload]bool)
	for _, entry := range t.Entries {
		m.Bytes += entry.Bytes
		if entry.IsList {
			m.Shared = listFormat
		}
		if !counted[entry.Upload] {
			counted[entry.Upload] = true
			m.DistinctBytes += entry.Bytes
		}
	}
	if err := store.Put(ctx, p.prefix()+treeFile, encoded); err != nil {
		return nil, err
	}
	content, _ := json.Marshal(m) // A manifest always encodes.
	return m.record(p.Step, p.Version, p.prefix()+manifestFile), store.Put(ctx, p.prefix()+manifestFile, content)
}

// ErrInvalidTree is returned by PutTree for a tree that can never be stored.
var ErrInvalidTree = errors.New("the checkpoint directory cannot be stored")

// ReadTree returns the tree of the checkpoint with the given manifest key. It is empty if the checkpoint is not shared.
func ReadTree(ctx context.Context, store blob.Store, key string) (t Tree, err error) {
	m, err := readManifest(ctx, store, key)
	if err != nil || m.Shared == 0 {
		return t, err
	}
	if m.Shared > listFormat {
		return t, fmt.Errorf("it has format %d, which needs a newer release of Weir; upgrade this node", m.Shared)
	}
	encoded, err := store.Get(ctx, strings.TrimSuffix(key, manifestFile)+treeFile, MaxTreeBytes)
	if err != nil {
		return t, err
	}
	if cas.Digest(encoded) != m.Tree {
		return t, fmt.Errorf("%w: the list of files does not match its digest", cas.ErrDamaged)
	}
	if err := errors.Join(json.Unmarshal(encoded, &t), t.validate()); err != nil {
		return Tree{}, fmt.Errorf("%w: %w", cas.ErrDamaged, err)
	}
	return t, nil
}

// Restore downloads the selected entries of a step's tree into dir, with the permissions of as. They must not exist yet. An
// error may leave files behind.
func (t Tree) Restore(ctx context.Context, store blob.Store, step, dir string, as cas.RunAs, selects func(name string) bool) error {
	t.Entries = maps.Clone(t.Entries)
	maps.DeleteFunc(t.Entries, func(name string, _ Entry) bool { return !selects(name) })
	names := slices.Sorted(maps.Keys(t.Entries)) // Parents come first.
	each := func(do func(path string, e Entry) error) error {
		return as(func() error {
			for _, name := range names {
				if err := do(filepath.Join(dir, name), t.Entries[name]); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := each(createEntry); err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(Transfers)
	for name, entry := range t.Entries {
		if entry.Mode.IsRegular() {
			group.Go(func() error {
				if err := download(ctx, entry.Upload.open(store, step), entry, filepath.Join(dir, name), as); err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
				return nil
			})
		}
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return each(func(path string, e Entry) error {
		if e.Mode&fs.ModeSymlink != 0 {
			return nil
		}
		return os.Chtimes(path, time.Time{}, time.Unix(0, e.Modified))
	})
}

// createEntry creates a directory or symbolic link.
func createEntry(path string, e Entry) error {
	switch {
	case e.Mode.IsDir():
		return os.Mkdir(path, e.Mode.Perm()|0o700)
	case e.Mode&fs.ModeSymlink != 0:
		return os.Symlink(e.Link, path)
	}
	return nil
}

func download(ctx context.Context, objects cas.Store, e Entry, path string, as cas.RunAs) error {
	var file *os.File
	if err := as(func() (err error) {
		file, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, e.Mode.Perm())
		return err
	}); err != nil {
		return err
	}
	if e.IsList {
		return errors.Join(objects.GetList(ctx, e.Digest, e.Bytes, file), file.Close())
	}
	content, err := objects.Open(ctx, e.Digest)
	if err == nil {
		_, err = content.WriteTo(file)
	}
	return errors.Join(err, file.Close())
}

// sweepFiles deletes the uploads that neither the given manifests nor any future one can refer to. newest is the
// manifest of the latest retained checkpoint.
func sweepFiles(ctx context.Context, store blob.Store, step, newest string, manifests []string) error {
	var latest Tree
	used := make(map[Upload]bool)
	for _, key := range manifests {
		t, err := ReadTree(ctx, store, key)
		if err != nil && !IsDamage(err) { // A damaged checkpoint is never restored.
			return err
		}
		for _, entry := range t.Entries {
			used[entry.Upload] = true
		}
		if key == newest {
			latest = t
		}
	}
	return blob.DeleteFunc(ctx, store, filesPrefix(step), func(o blob.Object) bool {
		var u Upload
		_, err := fmt.Sscanf(strings.TrimPrefix(o.Key, filesPrefix(step)), uploadFormat, &u.Try, &u.Started, &u.Writer, &u.Seq)
		return err == nil && !used[u] && latest.hasMerged(u)
	})
}

// IsDamage reports whether an error in reading a checkpoint is permanent, and the same on every node.
func IsDamage(err error) bool {
	return errors.Is(err, cas.ErrDamaged) || errors.Is(err, blob.ErrNotFound)
}

// manifest is the content of manifestFile. For a shared checkpoint, File describes the whole directory and names no
// object.
type manifest struct {
	cas.File
	// Shared is the format of a shared checkpoint, or 0. Tree is the digest of treeFile.
	Shared        int     `json:"shared,omitempty"`
	Tree          string  `json:"tree,omitempty"`
	Step          *uint64 `json:"step,omitempty"`
	DistinctBytes int64   `json:"distinct_bytes,omitempty"`
}

func readManifest(ctx context.Context, store blob.Store, key string) (m manifest, err error) {
	content, err := store.Get(ctx, key, maxManifestBytes)
	if err != nil {
		return m, err
	}
	if err := json.Unmarshal(content, &m); err != nil {
		return m, fmt.Errorf("%w: %w", cas.ErrDamaged, err)
	}
	return m, nil
}

func (m manifest) record(step string, version uint64, key string) *weirv1.Checkpoint {
	return &weirv1.Checkpoint{
		Training: step, Version: version, Manifest: key, File: m.Name, ModelDigest: m.Digest, Shared: m.Shared > 0, CommittedStep: m.Step,
		RawBytes: uint64(m.Bytes), StoredBytes: uint64(cmp.Or(m.DistinctBytes, m.Bytes)),
	}
}
