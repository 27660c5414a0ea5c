package mlflow

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// Files of runs and models are objects. The blob store also has a key for each, which says what the file is called and which object it is, so
// that a list reads nothing else:
//
//	artifacts/OWNER/PATH/==DIGEST-BYTES
//
// OWNER is the id of a run or of a logged model. In PATH, bytes that a key cannot have are "=" and two hexadecimal digits.

const (
	// FilesFolder has these keys.
	FilesFolder = "artifacts/"
	leaf        = "=="
	// filesRoot begins addresses that clients turn into those of this service.
	filesRoot = "mlflow-artifacts:/"
)

// File is one of a run or a model.
type File struct {
	Path string
	cas.Ref
}

// filesOfRun returns the address of the files of a run.
func filesOfRun(experiment, run string) string {
	return filesRoot + experiment + "/" + run + "/artifacts"
}

func filesOfModel(experiment, model string) string {
	return filesRoot + experiment + "/models/" + model + "/artifacts"
}

// ownerOf returns whose files an address is about, and the path among them: EXPERIMENT/RUN/artifacts/PATH or EXPERIMENT/models/MODEL/artifacts/PATH.
func ownerOf(address string) (owner, path string, err error) {
	parts := strings.Split(strings.Trim(address, "/"), "/")
	if len(parts) > 1 && (parts[1] == "models" || parts[1] == "traces") {
		parts = slices.Delete(parts, 1, 2)
	}
	if len(parts) < 3 || parts[2] != "artifacts" {
		return "", "", failf(invalidValue, "invalid artifact location %q: artifacts must belong to a run or a logged model", address)
	}
	return ReadID(parts[1]), strings.Join(parts[3:], "/"), nil
}

// keyOf returns the folder of the keys for a path, which ends with a slash.
func keyOf(owner, path string) (string, error) {
	key := FilesFolder + owner + "/"
	if path != "" {
		for segment := range strings.SplitSeq(path, "/") {
			if segment == "" || segment == "." || segment == ".." {
				return "", failf(invalidValue, "invalid artifact path %q", path)
			}
			key += escape(segment) + "/"
		}
	}
	if err := blob.CheckKey(key + leaf + strings.Repeat("0", 80)); err != nil {
		return "", failf(invalidValue, "the path %.100q is too long", path)
	}
	return key, nil
}

func escape(segment string) string {
	var b strings.Builder
	for _, c := range []byte(segment) {
		if 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '_' || c == '-' || c == '.' {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "=%02X", c)
		}
	}
	return b.String()
}

func unescape(key string) string {
	var b strings.Builder
	for i := 0; i < len(key); i++ {
		if key[i] == '=' && i+2 < len(key) {
			if c, err := hex.DecodeString(key[i+1 : i+3]); err == nil {
				b.WriteByte(c[0])
				i += 2
				continue
			}
		}
		b.WriteByte(key[i])
	}
	return b.String()
}

// readLeaf returns the file that a key names.
func readLeaf(folder, key string) (File, bool) {
	path, name, ok := cutLast(strings.TrimPrefix(key, folder), leaf)
	digest, size, _ := strings.Cut(name, "-")
	bytes, err := strconv.ParseInt(size, 10, 64)
	return File{unescape(strings.TrimSuffix(path, "/")), cas.Ref{Digest: digest, Bytes: bytes}}, ok && err == nil
}

func cutLast(s, separator string) (before, after string, found bool) {
	if i := strings.LastIndex(s, separator); i >= 0 {
		return s[:i], s[i+len(separator):], true
	}
	return s, "", false
}

// Files returns the files of a run or a model below a path, in their order.
func Files(ctx context.Context, store blob.Store, owner, path string) ([]File, error) {
	folder, err := keyOf(owner, path)
	if err != nil {
		return nil, err
	}
	objects, err := store.List(ctx, folder)
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(objects, func(a, b blob.Object) int { return a.Modified.Compare(b.Modified) })
	newest := make(map[string]File)
	for _, o := range objects {
		if f, ok := readLeaf(folder, o.Key); ok {
			newest[f.Path] = f
		}
	}
	files := make([]File, 0, len(newest))
	for _, f := range newest {
		files = append(files, f)
	}
	slices.SortFunc(files, func(a, b File) int { return strings.Compare(a.Path, b.Path) })
	return files, nil
}

// Find returns the file with a path.
func Find(ctx context.Context, store blob.Store, owner, path string) (File, error) {
	files, err := Files(ctx, store, owner, path)
	if err == nil && (len(files) == 0 || files[0].Path != "") {
		err = fmt.Errorf("%w: artifact %q does not exist", state.ErrNotFound, path)
	}
	if err != nil {
		return File{}, err
	}
	return File{path, files[0].Ref}, nil
}

// keep gives an object a path among the files of somebody.
func keep(ctx context.Context, store blob.Store, owner, path string, ref cas.Ref) error {
	folder, err := keyOf(owner, path)
	if err != nil {
		return err
	}
	if path == "" {
		return failf(invalidValue, "artifact path: must not be empty")
	}
	before, err := store.List(ctx, folder+leaf)
	if err != nil {
		return err
	}
	key := fmt.Sprintf("%s%s%s-%d", folder, leaf, ref.Digest, ref.Bytes)
	if _, err := store.Create(ctx, key, nil); err != nil {
		return err
	}
	for _, o := range before {
		if o.Key != key {
			err = errors.Join(err, store.Delete(ctx, o.Key))
		}
	}
	return err
}

// Headers by which a Door tells the service what it has stored.
const (
	digestHeader = "Weir-Digest"
	bytesHeader  = "Weir-Bytes"
)

func (s *Service) keepFile(_ http.ResponseWriter, r *http.Request) (any, error) {
	owner, path, err := s.openFiles(r.Context(), r.PathValue("path"))
	if err != nil {
		return nil, err
	}
	ref := cas.Ref{Digest: r.Header.Get(digestHeader)}
	if ref.Bytes, err = strconv.ParseInt(r.Header.Get(bytesHeader), 10, 64); err != nil || cas.CheckDigest(ref.Digest) != nil {
		return nil, failf(invalidValue, "the content of %q was not stored", path)
	}
	return nothing{}, keep(r.Context(), s.store, owner, path, ref)
}

// openFiles checks that the owner of files is there, for those who change them.
func (s *Service) openFiles(ctx context.Context, address string) (owner, path string, err error) {
	owner, path, err = ownerOf(address)
	if err == nil {
		err = s.checkOwner(ctx, owner)
	}
	return owner, path, err
}

// checkOwner returns an error unless this team has the run, model or trace to which files belong.
func (s *Service) checkOwner(ctx context.Context, owner string) (err error) {
	switch {
	case strings.HasPrefix(owner, modelPrefix):
		_, err = s.model(ctx, owner)
	case strings.HasPrefix(owner, tracePrefix):
		_, err = s.getTrace(ctx, &traceRequest{ID: owner})
	default:
		var run *weirv1.Run
		if run, err = s.run(ctx, byRun{ID: owner}); err == nil && run.Id != owner { // Whoever reads them goes by the id alone.
			err = failf(notThere, "artifacts of run %s must be addressed by run id, not by %q", writeID(run.Id), owner)
		}
	}
	return err
}

// HasFiles reports whether a logged model or a trace of this team has files under an id.
func (s *Service) HasFiles(ctx context.Context, owner string) bool {
	if !strings.HasPrefix(owner, modelPrefix) && !strings.HasPrefix(owner, tracePrefix) {
		return false
	}
	return s.checkOwner(ctx, owner) == nil
}

func (s *Service) deleteFiles(ctx context.Context, address string) error {
	owner, path, err := s.openFiles(ctx, address)
	if err != nil {
		return err
	}
	folder, err := keyOf(owner, path)
	if err != nil {
		return err
	}
	objects, err := s.store.List(ctx, folder)
	for _, o := range objects {
		err = errors.Join(err, s.store.Delete(ctx, o.Key))
	}
	return err
}

type wireFile struct {
	Path   string `json:"path"`
	Folder bool   `json:"is_dir"`
	Bytes  *int64 `json:"file_size,omitempty"`
}

// listFolder returns what is in a folder, with paths that begin with a prefix.
func listFolder(ctx context.Context, store blob.Store, owner, path, prefix string) ([]wireFile, error) {
	files, err := Files(ctx, store, owner, path)
	list := []wireFile{}
	for _, f := range files {
		name, _, nested := strings.Cut(f.Path, "/")
		switch {
		case f.Path == "": // The path is that of a file.
		case nested:
			if len(list) == 0 || list[len(list)-1].Path != prefix+name || !list[len(list)-1].Folder {
				list = append(list, wireFile{Path: prefix + name, Folder: true})
			}
		default:
			list = append(list, wireFile{Path: prefix + name, Bytes: &f.Bytes})
		}
	}
	slices.SortStableFunc(list, func(a, b wireFile) int { return strings.Compare(a.Path, b.Path) })
	return slices.CompactFunc(list, func(a, b wireFile) bool { return a.Path == b.Path && a.Folder && b.Folder }), err
}

type listFiles struct {
	byRun
	Path string `json:"path"`
}

func (s *Service) listFiles(ctx context.Context, q *listFiles) (any, error) {
	owner, path, err := ownerOf(q.Path)
	if err != nil {
		return nil, err
	}
	list, err := listFolder(ctx, s.store, owner, path, "")
	if err == nil && len(list) > 0 {
		err = s.checkOwner(ctx, owner)
	}
	return map[string][]wireFile{"files": list}, err
}

func (s *Service) listRunFiles(ctx context.Context, q *listFiles) (any, error) {
	run, err := s.run(ctx, q.byRun)
	if err != nil {
		return nil, err
	}
	all, err := s.allExperiments(ctx)
	if err != nil {
		return nil, err
	}
	return s.listBelow(ctx, filesOfRun(experimentOf(run.Workflow, all), writeID(run.Id)), run.Id, q.Path)
}

// listBelow answers with what is in a folder of somebody's files, whose address is given. All paths begin at that.
func (s *Service) listBelow(ctx context.Context, address, owner, path string) (any, error) {
	prefix := ""
	if path = strings.Trim(path, "/"); path != "" {
		prefix = path + "/"
	}
	list, err := listFolder(ctx, s.store, owner, path, prefix)
	return struct {
		Root  string     `json:"root_uri"`
		Files []wireFile `json:"files"`
	}{address, list}, err
}
