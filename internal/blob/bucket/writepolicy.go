package bucket

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"path"
	"strconv"
	"strings"

	"gocloud.dev/blob/s3blob"
)

// encryptionOptions are the options of an S3 URL that select server-side encryption.
var encryptionOptions = []string{"ssetype", "kmskeyid"}

var errWriteToStore = errors.New("this URL may lead into the cluster's store, which steps cannot write by URL; choose a place outside the store's directory")

// CheckWrite returns an error, which wraps fs.ErrPermission, unless the policy allows writing an object. It sends no request.
func (p *Policy) CheckWrite(rawURL string) error {
	_, err := p.writeRoute(rawURL)
	return err
}

// writeRoute decides how a URL is written. An error wraps fs.ErrPermission.
func (p *Policy) writeRoute(rawURL string) (r route, err error) {
	if r.location, err = parseLocation(rawURL); err != nil {
		return r, &friendlyError{err.Error(), fs.ErrPermission}
	}
	switch {
	case !IsURL(rawURL):
		err = fmt.Errorf("%s:// is not a kind of bucket; use s3://, gs:// or azblob://", r.scheme)
	case r.key == "" || strings.HasSuffix(r.key, "/") || strings.Contains(r.key, "*"):
		err = errors.New("the URL must name one file, such as s3://BUCKET/DIRECTORY/table.parquet")
	case p != nil:
		r, err = p.decideWrite(r.location)
	}
	if err != nil {
		return route{}, &fs.PathError{Op: "write", Path: rawURL, Err: &friendlyError{err.Error(), fs.ErrPermission}}
	}
	return r, nil
}

func (p *Policy) decideWrite(l location) (route, error) {
	if err := l.validate(); err != nil {
		return route{}, err
	}
	if p.mayReachStore(l) {
		return route{}, errWriteToStore
	}
	store := p.store()
	atStore := l.scheme == store.scheme && l.endpoint() == store.endpoint()
	for _, rawURL := range p.Writable {
		trusted, ok := (&Policy{Store: p.Store, Allowed: []string{rawURL}}).clusterRoute(l, atStore)
		if !ok {
			continue
		}
		grant, _ := parseLocation(rawURL) // The URL has already matched, so it is valid.
		for _, name := range encryptionOptions {
			requested, required := l.options.Get(name), grant.options.Get(name)
			if requested != "" && required != "" && !strings.EqualFold(requested, required) {
				return route{}, fmt.Errorf("the admin's grant requires %s=%s; remove the option from the URL", name, required)
			}
			if value := cmp.Or(required, requested); value != "" {
				trusted.options.Set(name, value)
			}
		}
		return route{location: trusted}, nil
	}
	anonymous, _ := strconv.ParseBool(l.options.Get("anonymous")) // An invalid value counts as false.
	switch {
	case p.AnyEndpoint:
		return route{location: l}, nil
	case l.scheme != s3blob.Scheme || p.Credentials == nil:
		return route{}, p.notWritable(l)
	case anonymous || l.options.Has("profile") || l.options.Has("role"):
		return route{}, errors.New("the options 'anonymous', 'profile' and 'role' cannot be combined with the team's credentials; remove them")
	}
	return route{location: l, credentials: p.Credentials}, nil
}

// mayReachStore reports whether some server could resolve l to a key of the store. Host names are not compared, because
// one server can have many names. A server takes the bucket from the host name or from the path, and an endpoint can
// contribute to both.
func (p *Policy) mayReachStore(l location) bool {
	store := p.store()
	if p.inStore(l) {
		return true
	}
	if l.scheme != s3blob.Scheme || store.scheme != s3blob.Scheme || l.endpoint() == "" {
		return false
	}
	endpoint, err := url.Parse(l.endpoint())
	storeEndpoint, storeErr := url.Parse(store.endpoint())
	if err != nil || storeErr != nil {
		return true
	}
	isBelow := func(directory, name string) bool {
		return location{key: directory}.normalized().covers(location{key: name}.normalized())
	}
	hosts := []string{endpoint.Host}
	paths := []string{endpoint.Path + "/" + l.bucket + "/" + l.key}
	if pathStyle, _ := strconv.ParseBool(l.options.Get("use_path_style")); !pathStyle || l.options.Has("s3ForcePathStyle") {
		hosts = append(hosts, l.bucket+"."+endpoint.Host)
		paths = append(paths, endpoint.Path+"/"+l.key)
	}
	for i, host := range hosts {
		namesStore := strings.HasPrefix(strings.ToLower(host), strings.ToLower(store.bucket)+".") && endpoint.Host != storeEndpoint.Host
		if (namesStore && isBelow(storeEndpoint.Path+"/"+store.key, paths[i])) || isBelow(storeEndpoint.Path+"/"+store.bucket+"/"+store.key, paths[i]) {
			return true
		}
	}
	return false
}

func (p *Policy) notWritable(l location) error {
	options := maps.Clone(l.options)
	for _, name := range encryptionOptions { // In a grant, they would bind every writer.
		options.Del(name)
	}
	grant := url.URL{Scheme: l.scheme, Host: l.bucket, Path: strings.TrimSuffix(path.Dir("/"+l.key), "/"), RawQuery: options.Encode()}
	advice := fmt.Sprintf(`ask an admin to run: weir admin buckets allow '%s' --write --only-team %s`, &grant, cmp.Or(p.Team, "TEAM"))
	if l.scheme == s3blob.Scheme {
		advice = "set the team's secrets AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY with 'weir secret set', or " + advice
	}
	return fmt.Errorf("the team may not write to this bucket; %s", advice)
}
