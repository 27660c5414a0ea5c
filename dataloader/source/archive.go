package source

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/gob"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// archiveMember locates a file in the tar archive of a directory.
type archiveMember struct {
	Name          string
	Offset, Bytes int64
	SHA256        string // empty unless a split has hashed the file
}

// end returns the offset of the next header.
func (m archiveMember) end() int64 {
	const tarBlockBytes = 512
	return (m.Offset + m.Bytes + tarBlockBytes - 1) / tarBlockBytes * tarBlockBytes
}

func findMember(members []archiveMember, name string) (int, bool) {
	return slices.BinarySearchFunc(members, name, func(m archiveMember, name string) int { return strings.Compare(m.Name, name) })
}

func endOf(members []archiveMember) (end int64) {
	for _, m := range members {
		end = max(end, m.end())
	}
	return end
}

// members returns the files of a directory output, sorted by name.
func (f *Files) members(ctx context.Context, digest string) ([]archiveMember, error) {
	return f.membersAfter(ctx, digest, func(context.Context) []archiveMember { return nil })
}

// membersAfter is members for an archive whose first files known returns. It reads only the headers of the others.
func (f *Files) membersAfter(ctx context.Context, digest string, known func(context.Context) []archiveMember) ([]archiveMember, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if members, ok := f.archives[digest]; ok {
		return members, nil
	}
	reader, err := f.openObject(ctx, digest)
	if err != nil {
		return nil, err
	}
	members := known(ctx)
	if _, err := reader.Seek(endOf(members), io.SeekStart); err != nil {
		return nil, err
	}
	for archive := tar.NewReader(reader); ; { // The tar reader seeks past file contents.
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
		members = append(members, archiveMember{Name: path.Clean(header.Name), Offset: offset, Bytes: header.Size})
	}
	slices.SortStableFunc(members, func(a, b archiveMember) int { return strings.Compare(a.Name, b.Name) })
	f.archives[digest] = members
	return members, nil
}

// archiveRecord is what a split has learned about an archive. It also holds for the same first bytes of another (D27).
type archiveRecord struct {
	Members []archiveMember
	// Chunks and Tail identify the bytes up to the end of the last member: the whole chunks, and the digest of the rest.
	Chunks []string
	Tail   string
}

// largeArchive is a stored directory whose record a split keeps in its cache.
type largeArchive struct {
	files  *Files
	cache  *dataloader.BlockCache
	digest string
	chunks []string
}

// key is the same for all versions of a dataset that has only grown.
func (a *largeArchive) key() string { return a.chunks[0] + "/archive" }

// Recall spares the first listing of a stored directory the files that an earlier split has recorded in a cache, which may be nil.
func (f *Files) Recall(ctx context.Context, cache *dataloader.BlockCache, name string) {
	f.recallArchive(ctx, cache, name)
}

// recallArchive lists the stored directory that a name refers to, with the help of its record. It returns nil for any other name,
// and for a small directory. Errors are left to the listing, which meets them again.
func (f *Files) recallArchive(ctx context.Context, cache *dataloader.BlockCache, name string) *largeArchive {
	rest, isStored := strings.CutPrefix(name, storedScheme)
	digest, rest, _ := strings.Cut(rest, "/")
	if cache == nil || !isStored || !strings.Contains(rest, "/") {
		return nil
	}
	if reader, err := f.openObject(ctx, digest); err != nil || reader.Size() < cache.MinBytes {
		return nil
	}
	chunks, _, err := cas.New(f.store).Needs(ctx, digest)
	if err != nil || len(chunks) == 0 {
		return nil
	}
	a := &largeArchive{f, cache, digest, chunks}
	if _, err := f.membersAfter(ctx, digest, a.recordedMembers); err != nil {
		return nil
	}
	return a
}

// recordedMembers returns the members of the stored record that this archive has too.
func (a *largeArchive) recordedMembers(ctx context.Context) []archiveMember {
	var record archiveRecord
	if content, err := a.cache.Store.Get(ctx, a.key()); err != nil || gob.NewDecoder(bytes.NewReader(content)).Decode(&record) != nil {
		return nil
	}
	shared := 0
	for shared < min(len(a.chunks), len(record.Chunks)) && a.chunks[shared] == record.Chunks[shared] {
		shared++
	}
	if shared == len(record.Chunks) {
		if tail, err := a.hashTail(ctx, endOf(record.Members)); err == nil && tail == record.Tail {
			return record.Members
		}
	}
	return slices.DeleteFunc(record.Members, func(m archiveMember) bool { return m.end() > int64(shared)*cas.ChunkBytes })
}

// hashTail returns archiveRecord.Tail for members that end at an offset.
func (a *largeArchive) hashTail(ctx context.Context, end int64) (string, error) {
	return a.hash(ctx, end-end%cas.ChunkBytes, end%cas.ChunkBytes)
}

func (a *largeArchive) hash(ctx context.Context, offset, size int64) (string, error) {
	reader, err := a.files.openObject(ctx, a.digest)
	if err != nil {
		return "", err
	}
	hash := sha256.New()
	_, err = io.Copy(hash, io.NewSectionReader(reader, offset, size))
	return hex.EncodeToString(hash.Sum(nil)), err
}

// identify sets the sizes and digests of files in the archive. It reads those that no split has hashed, and stores the record.
// An empty file gets no digest, because it would then count as a copy of any other.
func (a *largeArchive) identify(ctx context.Context, files []dataloader.File) error {
	members, err := a.files.members(ctx, a.digest)
	if err != nil {
		return err
	}
	members = slices.Clone(members)
	hashing, hashingCtx := errgroup.WithContext(ctx)
	hashing.SetLimit(max(a.cache.Threads, 1))
	for i := range files {
		f := &files[i]
		_, name, _ := strings.Cut(strings.TrimPrefix(f.Path, storedScheme+a.digest+"/"), "/")
		position, exists := findMember(members, name)
		if !exists || members[position].Bytes == 0 {
			continue
		}
		hashing.Go(func() (err error) {
			m := &members[position]
			if m.SHA256 == "" {
				m.SHA256, err = a.hash(hashingCtx, m.Offset, m.Bytes)
			}
			f.SHA256, f.Bytes = m.SHA256, m.Bytes
			return err
		})
	}
	if err := hashing.Wait(); err != nil {
		return err
	}
	end := endOf(members)
	tail, err := a.hashTail(ctx, end)
	var content bytes.Buffer
	if err := cmp.Or(err, gob.NewEncoder(&content).Encode(archiveRecord{members, a.chunks[:min(int(end/cas.ChunkBytes), len(a.chunks))], tail})); err != nil {
		return err
	}
	_ = a.cache.Store.Put(ctx, a.key(), content.Bytes()) // Without it, the next split hashes all files.
	return nil
}
