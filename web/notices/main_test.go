package main

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestNoticesCoverBundledPackages(t *testing.T) {
	web := fstest.MapFS{
		"package-lock.json": {Data: []byte(`{"packages": {
			"": {},
			"node_modules/chart": {"version": "1.0.0", "license": "MIT"},
			"node_modules/@fontsource/sans": {"version": "2.0.0", "license": "OFL-1.1", "dev": true},
			"node_modules/bundler": {"version": "3.0.0", "license": "MIT", "dev": true}}}`)},
		"node_modules/chart/license.md":         {Data: []byte("Copyright Chart")},
		"node_modules/@fontsource/sans/LICENSE": {Data: []byte("Copyright Sans")},
		"node_modules/bundler/LICENSE":          {Data: []byte("Copyright Bundler")},
	}
	content, err := notices(web)
	if err != nil {
		t.Fatal(err)
	}
	for part, want := range map[string]bool{"chart 1.0.0 (MIT)": true, "Copyright Chart": true, "Copyright Sans": true, "Bundler": false} {
		if strings.Contains(string(content), part) != want {
			t.Errorf("contains %q: want %v in\n%s", part, want, content)
		}
	}
	delete(web, "node_modules/chart/license.md")
	if _, err := notices(web); err == nil {
		t.Error("got no error for a package that is not installed")
	}
}
