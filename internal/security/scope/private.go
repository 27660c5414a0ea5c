package scope

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/proxy"
)

// PrivateVariable is the environment variable in which an agent passes its private directories to a worker, as a JSON array.
const PrivateVariable = "WEIR_PRIVATE"

// Private lists the local directories that hold the cluster's own files. Nothing in them may be read as input data.
type Private []string

// NewPrivate returns the given directories, the blob store's directory if it is local, and /proc, which exposes the
// environment and the open files of the reading process.
func NewPrivate(storeURL string, directories ...string) Private {
	p := append(Private{"/proc"}, directories...)
	if directory, ok := blob.DirectoryOf(storeURL); ok {
		p = append(p, directory)
	}
	return slices.DeleteFunc(p, func(directory string) bool { return directory == "" })
}

// Contains reports whether a path, which need not exist, leads into a private directory. Directories are compared by
// identity, so symbolic links, bind mounts of them and case-insensitive file systems make no difference.
func (p Private) Contains(path string) bool {
	var private []os.FileInfo
	for _, directory := range p {
		if info, err := os.Stat(directory); err == nil {
			private = append(private, info)
		}
	}
	if len(private) == 0 {
		return false
	}
	for path = resolveExistingPrefix(path); ; path = filepath.Dir(path) {
		info, err := os.Stat(path)
		if err == nil && slices.ContainsFunc(private, func(other os.FileInfo) bool { return os.SameFile(info, other) }) {
			return true
		}
		if path == filepath.Dir(path) {
			return false
		}
	}
}

// resolveExistingPrefix returns the longest existing prefix of a path, without symbolic links. It does not clean the
// path first, because ".." after a link refers to the parent of the link's target.
func resolveExistingPrefix(path string) string {
	if !filepath.IsAbs(path) {
		directory, _ := os.Getwd() // If this fails, no relative path can be opened either.
		path = directory + "/" + path
	}
	for ; path != ""; path = path[:strings.LastIndexByte(path, '/')] {
		if resolved, err := filepath.EvalSymlinks(path); err == nil {
			return resolved
		}
	}
	return "/"
}

// Allows reports whether a file that was opened through path is outside the private directories. It returns false if
// path no longer refers to that file, which defeats a symbolic link race.
func (p Private) Allows(path string, opened os.FileInfo) bool {
	if len(p) == 0 {
		return true
	}
	resolved := resolveExistingPrefix(path)
	info, err := os.Lstat(resolved)
	return err == nil && os.SameFile(info, opened) && !p.Contains(resolved)
}

// Buckets returns the bucket policy of a scope. A nil scope is that of a process outside a cluster, and selects the
// open mode.
func Buckets(scope *weirv1.TaskScope, storeURL string) *bucket.Policy {
	if client, ok := proxy.Open(storeURL); ok {
		return &bucket.Policy{Remote: client}
	}
	mode := scope.GetBuckets().GetMode()
	policy := &bucket.Policy{
		Store: storeURL, Team: scope.GetTeam(),
		Open: scope == nil || mode == weirv1.BucketMode_BUCKET_MODE_OPEN, AnyEndpoint: mode == weirv1.BucketMode_BUCKET_MODE_ANY_ENDPOINT,
	}
	for _, grant := range scope.GetBuckets().GetGrants() {
		policy.Allowed = append(policy.Allowed, grant.GetUrl())
		if grant.GetWrite() {
			policy.Writable = append(policy.Writable, grant.GetUrl())
		}
	}
	if c := scope.GetCredentials(); c != nil {
		policy.Credentials = &bucket.Credentials{AccessKeyID: c.AccessKeyId, SecretAccessKey: c.SecretAccessKey, SessionToken: c.SessionToken}
	}
	return policy
}
