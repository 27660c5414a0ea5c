package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"gocloud.dev/blob/s3blob"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// Policy decides whether a user-supplied URL may be read or written, and with which credentials. This process's
// credentials belong to the cluster: they are never used to read the blob store by URL, and are sent only to hosts that
// an admin has chosen. A nil Policy allows everything, which suits a client that runs with the user's credentials.
type Policy struct {
	// Store is the URL of the cluster's blob store.
	Store string
	// Allowed are the URLs of buckets, directories and files that may be read with the cluster's credentials.
	Allowed []string
	// Writable are those that may also be written.
	Writable []string
	// Open allows reading all buckets at the default endpoint and at the store's endpoint. AnyEndpoint allows reading and
	// writing all buckets at any endpoint.
	Open, AnyEndpoint bool
	// Team appears in error messages. Credentials are the team's key for all other buckets, or nil if it has none.
	Team        string
	Credentials *Credentials
	// Remote, if set, does all reading and writing for a process that has no credentials, and enforces its own policy.
	Remote Remote
}

// Remote reads and writes buckets in another process. Its errors are those of Policy and Object.
type Remote interface {
	Find(ctx context.Context, pattern string) (urls []string, err error)
	Below(ctx context.Context, prefix string) (urls []string, err error)
	StatObject(ctx context.Context, url string) (size int64, modified time.Time, err error)
	ReadObject(ctx context.Context, url string, p []byte, offset int64) error
	VersionToReplace(ctx context.Context, url string) (version string, err error)
	// Replace copies content from the store of the other process.
	Replace(ctx context.Context, url, version, digest string) error
}

func (p *Policy) isRemote() bool { return p != nil && p.Remote != nil }

// Credentials are an S3 access key. SessionToken may be empty.
type Credentials struct{ AccessKeyID, SecretAccessKey, SessionToken string }

// location is a parsed URL. The driver's option "prefix" is part of key, so that checks see the key that is requested.
type location struct {
	scheme, bucket, key string
	options             url.Values
}

// hostLabel matches names of buckets and regions. Both become part of a host name or a path.
var hostLabel = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

func parseLocation(rawURL string) (location, error) {
	u, err := parse(rawURL)
	if err != nil {
		return location{}, err
	}
	l := location{scheme: u.Scheme, bucket: u.Host, options: u.Query()}
	l.key = l.options.Get("prefix") + strings.TrimPrefix(u.Path, "/")
	l.options.Del("prefix")
	for name, values := range l.options {
		l.options[name] = values[:1] // The driver ignores the others.
	}
	return l, nil
}

// validate refuses spellings that a driver or server could resolve to another bucket or key than the one that is checked.
func (l location) validate() error {
	segments := strings.Split(strings.ReplaceAll(l.key, `\`, "/"), "/")
	switch {
	case !hostLabel().MatchString(l.bucket):
		return errors.New("invalid bucket name; use letters, digits, '.', '_' and '-'")
	case l.options.Has("region") && !hostLabel().MatchString(l.options.Get("region")):
		return errors.New("invalid region; use letters, digits, '.', '_' and '-'")
	case l.options.Has("key"):
		return errors.New("the 'key' option is not supported; write the object key after the bucket name")
	case slices.Contains(segments, ".") || slices.Contains(segments, ".."):
		return errors.New("the key contains a '.' or '..' segment; write the key in full")
	}
	return nil
}

// endpoint identifies the server; empty for the default one. The options of other drivers can all select a server.
func (l location) endpoint() string {
	if l.scheme != s3blob.Scheme {
		return l.options.Encode()
	}
	return strings.TrimRight(l.options.Get("endpoint"), "/")
}

// covers reports whether other equals l or is below the directory l, ignoring endpoints.
func (l location) covers(other location) bool {
	directory := strings.TrimSuffix(l.key, "/")
	return l.scheme == other.scheme && l.bucket == other.bucket &&
		(directory == "" || other.key == directory || strings.HasPrefix(other.key, directory+"/"))
}

// normalized returns the location as a lenient server might interpret it: lowercased, with a cleaned path.
func (l location) normalized() location {
	l.bucket = strings.ToLower(l.bucket)
	l.key = strings.ToLower(path.Clean("/" + strings.ReplaceAll(l.key, `\`, "/")))[1:]
	return l
}

// withOptionsOf returns l with the connection options of an admin-supplied URL. Options such as use_path_style change
// how a server interprets a request, so the user's options are dropped, except for the region.
func (l location) withOptionsOf(trusted location) location {
	options := maps.Clone(trusted.options)
	if region := l.options.Get("region"); region != "" {
		options.Set("region", region)
	}
	l.options = options
	return l
}

// store returns the location of the store. It is empty, and covers nothing, if the store is not a bucket.
func (p *Policy) store() location {
	if !IsURL(p.Store) {
		return location{}
	}
	l, _ := parseLocation(p.Store) // The store has been opened with this URL.
	return l
}

func (p *Policy) inStore(l location) bool { return p.store().normalized().covers(l.normalized()) }

var errStore = errors.New("this is the cluster's store, which steps cannot read by URL; " +
	"use a dataset or a step output, or keep the data outside the store's directory")

// route specifies the location and credentials with which a URL is read.
type route struct {
	location
	// credentials, if not nil, is used instead of this process's credentials.
	credentials *Credentials
	// hidesStore is set if a listing could include keys of the store.
	hidesStore bool
}

// route decides how a URL is read. An error wraps fs.ErrPermission.
func (p *Policy) route(rawURL string) (route, error) {
	l, err := parseLocation(rawURL)
	if err != nil {
		return route{}, &friendlyError{err.Error(), fs.ErrPermission}
	}
	r, err := p.decide(l)
	if err != nil {
		return route{}, &fs.PathError{Op: "open", Path: rawURL, Err: &friendlyError{err.Error(), fs.ErrPermission}}
	}
	return r, nil
}

func (p *Policy) decide(l location) (route, error) {
	if err := l.validate(); err != nil {
		return route{}, err
	}
	store := p.store()
	atStore := l.scheme == store.scheme && l.endpoint() == store.endpoint()
	if trusted, ok := p.clusterRoute(l, atStore); ok {
		if p.inStore(l) { // The endpoint is ignored, because one server can have many names.
			return route{}, errStore
		}
		return route{location: trusted, hidesStore: true}, nil
	}
	anonymous, _ := strconv.ParseBool(l.options.Get("anonymous")) // An invalid value counts as false.
	usable := l.scheme == s3blob.Scheme && (anonymous || p.Credentials != nil)
	switch {
	case p.inStore(l) && (atStore || !usable):
		return route{}, errStore
	case !usable:
		return route{}, p.notAllowed(l)
	case l.options.Has("profile") || l.options.Has("role"):
		return route{}, errors.New("the 'profile' and 'role' options use the node's credentials; remove them, or ask an admin to allow this URL")
	case anonymous:
		return route{location: l, hidesStore: atStore}, nil
	}
	return route{location: l, credentials: p.Credentials, hidesStore: atStore}, nil
}

// clusterRoute reports whether the cluster's credentials may be used, and returns the location with the options to use.
func (p *Policy) clusterRoute(l location, atStore bool) (location, bool) {
	for _, rawURL := range p.Allowed {
		grant, err := parseLocation(rawURL)
		switch {
		case err != nil || !grant.covers(l):
		case grant.endpoint() == l.endpoint():
			return l.withOptionsOf(grant), true
		case grant.endpoint() == "" && atStore:
			return l.withOptionsOf(p.store()), true
		}
	}
	switch {
	case p.AnyEndpoint || (p.Open && l.endpoint() == ""):
		return l, true
	case p.Open && atStore:
		trusted := l.withOptionsOf(p.store())
		for _, identity := range []string{"profile", "role", "anonymous"} {
			if l.options.Has(identity) {
				trusted.options[identity] = l.options[identity]
			}
		}
		return trusted, true
	}
	return l, false
}

func (p *Policy) notAllowed(l location) error {
	grant := url.URL{Scheme: l.scheme, Host: l.bucket, RawQuery: l.options.Encode()}
	advice := fmt.Sprintf(`ask an admin to run: weir admin buckets allow '%s' --only-team %s`, &grant, cmp.Or(p.Team, "TEAM"))
	if l.scheme != s3blob.Scheme {
		return fmt.Errorf("the bucket is not on the cluster's allow-list, and a team's own credentials and anonymous access work only for S3; %s", advice)
	}
	return fmt.Errorf("the bucket is not on the cluster's allow-list, and the team has no credentials of its own; "+
		"set the secrets AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY with 'weir secret set', or %s", advice)
}

// Grant validates a URL for Policy.Allowed and returns its canonical spelling.
func Grant(rawURL, store string) (string, error) {
	if !IsURL(rawURL) {
		return "", fmt.Errorf("%.100q: not a bucket URL; write s3://BUCKET or s3://BUCKET/DIRECTORY", rawURL)
	}
	l, err := parseLocation(rawURL)
	if err != nil {
		return "", err
	}
	switch err = l.validate(); {
	case err != nil:
	case len(rawURL) > maxGrantBytes:
		err = fmt.Errorf("the URL is longer than %d bytes; allow a parent directory", maxGrantBytes)
	case strings.Contains(l.key, "*"):
		err = errors.New("patterns are not supported; specify a directory to allow everything in it")
	case (&Policy{Store: store}).inStore(l):
		err = errStore
	}
	if err != nil {
		return "", fmt.Errorf("%.200s: %w", rawURL, err)
	}
	u := url.URL{Scheme: l.scheme, Host: l.bucket, Path: strings.TrimRight("/"+l.key, "/"), RawQuery: l.options.Encode()}
	return u.String(), nil
}

const maxGrantBytes = 1024
