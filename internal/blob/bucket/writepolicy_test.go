package bucket

import (
	"errors"
	"io/fs"
	"strings"
	"testing"
)

func TestWritePolicy(t *testing.T) {
	const at = "?endpoint=http://store.test&use_path_style=true"
	const store = "s3://models/weir" + at
	reader := &Policy{Store: store, Team: "ads", Open: true, Allowed: []string{"s3://lake"}}
	writer := &Policy{Store: store, Writable: []string{"s3://lake/out", "s3://models", "s3://vault?ssetype=aws:kms&kmskeyid=a"}}
	withKey := &Policy{Store: store, Allowed: []string{"s3://lake"}, Credentials: &Credentials{AccessKeyID: "team"}}
	development := &Policy{Store: store, AnyEndpoint: true}
	decide := func(p *Policy, url string) string {
		r, err := p.writeRoute(url)
		switch {
		case err != nil && !errors.Is(err, fs.ErrPermission):
			return "an error that would be retried"
		case err != nil:
			return "refused: " + err.Error()
		case r.credentials != nil:
			return "team " + r.options.Encode() + "."
		}
		return "node " + r.options.Encode() + "."
	}
	for _, url := range []string{
		"s3://models/weir/a.csv" + at, "s3://models/weir/a.csv", "s3://MODELS//weir/a.csv" + at, "s3://models/%77eir%2Fa.csv" + at,
		"s3://models/x/../weir/a.csv" + at, "s3://models/a.csv" + at + "&prefix=weir/", "s3://models/weir/a.csv?endpoint=http://alias.test",
		"s3://weir/a.csv?endpoint=http://alias.test/models&use_path_style=true", "s3://weir/a.csv?endpoint=http://models.store.test&use_path_style=true",
		"s3://models.store/weir/a.csv?endpoint=http://test", "s3://any/models/weir/a.csv?endpoint=http://store.test",
	} {
		for _, p := range []*Policy{writer, withKey, development} {
			if got := decide(p, url); !strings.Contains(got, "cluster's store") && !strings.Contains(got, "'..' segment") {
				t.Errorf("the store as %s: %s", url, got)
			}
		}
	}
	for _, c := range []struct {
		policy    *Policy
		url, want string
	}{
		{reader, "s3://lake/out/a.csv?ssetype=AES256", "weir admin buckets allow 's3://lake/out' --write --only-team ads"},
		{reader, "s3://open/a.csv?anonymous=true", "may not write"},
		{writer, "s3://lake/out/a.csv?profile=root", "node ."},
		{writer, "s3://lake/outside/a.csv", "may not write"},
		{writer, "s3://lake/out/a.csv?endpoint=http://other.test", "may not write"},
		{writer, "s3://lake/out/", "must name one file"},
		{writer, "s3://models/data/a.csv" + at + "&ssetype=AES256", "node endpoint=http%3A%2F%2Fstore.test&ssetype=AES256&use_path_style=true."},
		{writer, "s3://lake/out/a.csv?ssetype=aws:kms&kmskeyid=b", "node kmskeyid=b&ssetype=aws%3Akms."},
		{writer, "s3://vault/a.csv", "node kmskeyid=a&ssetype=aws%3Akms."},
		{writer, "s3://vault/a.csv?kmskeyid=b", "requires kmskeyid=a"},
		{withKey, "s3://lake/a.csv", "team ."},
		{withKey, "s3://lake/models/weir/a.csv" + at, "team endpoint"},
		{withKey, "s3://lake/a.csv?role=arn:x", "cannot be combined"},
		{development, "s3://any/a.csv?endpoint=http://other.test", "node endpoint"},
	} {
		if got := decide(c.policy, c.url); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.url, got, c.want)
		}
	}
}
