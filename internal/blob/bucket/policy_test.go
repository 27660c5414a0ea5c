package bucket

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

// These cases only evaluate the policy; none opens a connection.
func TestPolicyDecidesWhoseCredentialsAreUsed(t *testing.T) {
	const (
		storeEndpoint = "?endpoint=http://store.test&use_path_style=true"
		otherEndpoint = "?endpoint=http://other.test"
	)
	store := "s3://models/weir" + storeEndpoint
	restricted := &Policy{Store: store, Allowed: []string{"s3://data/public", "s3://models", "s3://scans" + otherEndpoint}}
	withKey := &Policy{Store: store, Allowed: restricted.Allowed, Credentials: &Credentials{AccessKeyID: "team"}}
	open := &Policy{Store: store, Open: true}
	development := &Policy{Store: store, AnyEndpoint: true}
	decide := func(p *Policy, url string) string {
		r, err := p.route(url)
		switch {
		case err != nil && !errors.Is(err, fs.ErrPermission):
			return "an error that would be retried: " + err.Error()
		case err != nil:
			return "refused: " + err.Error()
		case r.credentials != nil:
			return "team " + r.options.Encode()
		}
		return "node " + r.options.Encode() + "."
	}

	for _, url := range []string{
		"s3://models/weir/audit/1.jsonl" + storeEndpoint, "s3://models/weir/raft/*" + storeEndpoint, "s3://models/weir" + storeEndpoint,
		"s3://MODELS/weir/audit/1.jsonl" + storeEndpoint, "s3://models//weir/audit/1.jsonl" + storeEndpoint, "s3://models/%77eir%2Faudit/1.jsonl" + storeEndpoint,
		"s3://models/./weir/audit/1.jsonl" + storeEndpoint, "s3://models/x/../weir/audit/1.jsonl" + storeEndpoint, `s3://models/weir\audit\1.jsonl` + storeEndpoint,
		"s3://data/public/../../models/weir/audit/1.jsonl" + storeEndpoint, "s3://./models/weir/audit/1.jsonl" + storeEndpoint, "s3:///models/weir/audit/1.jsonl" + storeEndpoint,
		"s3://models/audit/1.jsonl" + storeEndpoint + "&prefix=weir/", "s3://models/ir/audit/1.jsonl" + storeEndpoint + "&prefix=we",
		"s3://models/x.jsonl" + storeEndpoint + "&key=weir/audit/1.jsonl", "s3://models/weir/audit/1.jsonl" + storeEndpoint + "&anonymous=true",
		"s3://models/weir/audit/1.jsonl?endpoint=http://store.test/", "s3://models/weir/audit/1.jsonl",
	} {
		for name, p := range map[string]*Policy{"restricted": restricted, "with a key": withKey, "open": open, "development": development} {
			if got := decide(p, url); !strings.HasPrefix(got, "refused") {
				t.Errorf("%s: the store as %s: %s", name, url, got)
			}
		}
	}

	const trusted = "node endpoint=http%3A%2F%2Fstore.test&use_path_style=true."
	for _, c := range []struct {
		name      string
		policy    *Policy
		url, want string
	}{
		{"allowed directory", restricted, "s3://data/public/a.csv", "node ."},
		{"allowed directory at the store's endpoint", restricted, "s3://data/public/*.csv" + storeEndpoint, trusted},
		{"the user's connection options are dropped", restricted, "s3://data/public/a.csv?endpoint=http://store.test&profile=root", trusted},
		{"the region is kept", restricted, "s3://data/public/a.csv?region=eu-west-1&role=arn:x", "node region=eu-west-1."},
		{"next to the store", restricted, "s3://models/weird/a.csv" + storeEndpoint, trusted},
		{"allowed endpoint", restricted, "s3://scans/a.csv" + otherEndpoint, "node endpoint=http%3A%2F%2Fother.test."},
		{"sibling of an allowed directory", restricted, "s3://data/public-not/a.csv", "weir admin buckets allow 's3://data'"},
		{"pattern that leaves an allowed directory", restricted, "s3://data/public*/a.csv", "allow-list"},
		{"allowed bucket at another endpoint", restricted, "s3://data/public/a.csv" + otherEndpoint, "allow-list"},
		{"the first endpoint counts", restricted, "s3://data/public/a.csv" + otherEndpoint + "&endpoint=http://store.test", "allow-list"},
		{"host name in the region", open, "s3://data/a.csv?region=x.test/%23", "invalid region"},
		{"public bucket", restricted, "s3://open/a.csv?anonymous=true", "node anonymous=true."},
		{"role on a public bucket", restricted, "s3://open/a.csv?anonymous=true&role=arn:x", "'profile' and 'role'"},
		{"team's key", withKey, "s3://theirs/a.csv" + otherEndpoint, "team endpoint"},
		{"team's bucket with the store's name", withKey, "s3://models/weir/a.csv" + otherEndpoint, "team endpoint"},
		{"the allow-list comes before the team's key", withKey, "s3://data/public/a.csv", "node ."},
		{"profile with the team's key", withKey, "s3://theirs/a.csv?profile=root", "'profile' and 'role'"},
		{"open", open, "s3://any/a.csv?profile=data", "node profile=data."},
		{"open at the store's endpoint", open, "s3://any/a.csv" + storeEndpoint, trusted},
		{"open at another endpoint", open, "s3://any/a.csv" + otherEndpoint, "allow-list"},
		{"open with a bucket in the endpoint's path", open, "s3://weir/audit/1.jsonl?endpoint=http://store.test/models", "allow-list"},
		{"development at another endpoint", development, "s3://any/a.csv" + otherEndpoint, "node endpoint"},
	} {
		if got := decide(c.policy, c.url); !strings.Contains(got, c.want) {
			t.Errorf("%s: route(%s) = %q, want %q", c.name, c.url, got, c.want)
		}
	}
}

func TestPatternsDoNotListTheStore(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<ListBucketResult>")
		for _, key := range []string{"data/days/1.jsonl", "weir/audit/1.jsonl"} {
			fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>1</Size><LastModified>2020-01-01T00:00:00Z</LastModified></Contents>", key)
		}
		fmt.Fprint(w, "</ListBucketResult>")
	}))
	defer server.Close()
	t.Setenv(metadataVariable, "true")
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	options := "?endpoint=" + server.URL + "&use_path_style=true&region=test"
	pattern := "s3://models/*/*/*.jsonl" + options
	if all, err := (*Policy)(nil).Find(t.Context(), pattern); err != nil || len(all) != 2 {
		t.Fatalf("without a policy: %q, %v", all, err)
	}
	found, err := (&Policy{Store: "s3://models/weir" + options, Open: true}).Find(t.Context(), pattern)
	if want := []string{"s3://models/data/days/1.jsonl" + options}; err != nil || !slices.Equal(found, want) {
		t.Errorf("found %q, %v; want %q", found, err, want)
	}
}

func TestGrantsAreValidated(t *testing.T) {
	for url, want := range map[string]string{
		"s3://data/":                    "s3://data",
		"s3://data/a/?region=x&fips=1":  "s3://data/a?fips=1&region=x",
		"s3://data/*.csv":               "patterns are not supported",
		"s3://models/weir/logs":         "the cluster's store",
		"/srv/data":                     "not a bucket URL",
		"s3://key:secret@data/whatever": "must not contain credentials",
	} {
		got, err := Grant(url, "s3://models/weir")
		if (err == nil && got != want) || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("Grant(%s) = %q, %v; want %q", url, got, err, want)
		}
	}
}
