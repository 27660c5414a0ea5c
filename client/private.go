package client

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/host/ownfiles"
	"github.com/weir-ml/weir/internal/text/credential"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
	"github.com/weir-ml/weir/workflow/code"
)

// Every member of a team can read the files of its runs, so no upload includes a credential file that the user has not named,
// or a directory of Weir itself. python/weir/_client/private.py has the same rules.

// ClusterFile and LockFile together identify the data directory of a development cluster.
const (
	ClusterFile = "cluster.json"
	LockFile    = "lock"
)

// weirDirectories lists the entries that together identify a directory of Weir.
var weirDirectories = [][]string{
	{ClusterFile, LockFile},        // 'weir dev'
	{"log.db", "votes.db"},         // a coordinator
	{"log.db", "secret"},           // a restored coordinator
	{"coordinator.json", "secret"}, // a coordinator that has not started its log
	{"~writing"},                   // a blob store
	{ownfiles.Marker},              // the tasks of an agent
	{"lock", "tasks", "routes"},    // a gateway and the serving processes
	{"ports.json", "files"},        // the cache of an agent
}

// maxCredentialBytes is the size up to which a file is searched for credentials.
const maxCredentialBytes = 32 << 10

var (
	// credentialPath matches the conventional places of credentials.
	credentialPath = lazyregexp.New(`(^|/)(\.env(\.[^/]+)?|[._]netrc|\.pypirc|\.git-credentials|\.pgpass|\.s3cfg|\.boto|kaggle\.json|` +
		`\.docker/config\.json|[^/]+\.(p12|pfx)|(\.ssh|\.aws|\.azure|\.kube|\.gnupg|\.config/(gcloud|gh|weir))/.+)$`)
	// templatePath matches the files that only show which variables to set.
	templatePath = lazyregexp.New(`\.(example|sample|template|dist)$`)
	// credentialContent matches a private key, the credential files of Google Cloud, Kubernetes and AWS, a file that is only a
	// token, and Weir's context file and node identity.
	credentialContent = lazyregexp.New(`(?m)^-----BEGIN [A-Z ]*PRIVATE KEY|"private_key": *"-----BEGIN|"refresh_token": *"[^"]{20}|` +
		`^ *client-key-data: *\S{20}|^(?i:aws_secret_access_key) *= *[\w/+]{20}|Access key ID,Secret access key|` +
		`\A\s*(?:` + credential.Token + `)\S*\s*\z|\A\{\s*"addresses":[^}]*"token": *"[^"]|"key": *"[^"]+",\s*"certificates":`)
	// settingsPath matches the files that are credential files if they match credentialSetting.
	settingsPath = lazyregexp.New(`(?i)(^|/)([^/]+\.env|\.envrc|\.npmrc|\.?(secrets?|credentials?)(\.(ya?ml|toml|json|ini|cfg|txt))?|` +
		`[^/]*requirements[^/]*\.(txt|in)|pip\.(conf|ini)|uv\.toml)$`)
	credentialSetting = lazyregexp.New(`(?i)(token|password|passwd|secret|key)["']? *[=:] *["']?[^\s"'$<{=]{8}|://[^/\s:@]+:[^/\s@$<]+@`)
	// tokenPath matches the files that are credential files if they match tokenContent.
	tokenPath    = lazyregexp.New(`(?i)(^|[/._-])(token|secret|password|api[_-]?key)(\.txt)?$`)
	tokenContent = lazyregexp.New(`\A\s*[^\s<\[]\S{7,}\s*\z`)
)

// privateFinder finds the private paths below a directory.
type privateFinder struct {
	root   string
	isWeir map[string]bool // caches isWeirDirectory
}

func newPrivateFinder(root string) *privateFinder {
	return &privateFinder{root: root, isWeir: make(map[string]bool)}
}

// find returns why a slash-separated path is private, as a reason of package code, or "". private is the path itself, or the
// directory of Weir that contains it.
func (f *privateFinder) find(name string) (private, reason string) {
	for dir := path.Dir(name); ; dir = path.Dir(dir) {
		if f.isWeirDirectory(dir) {
			private, reason = dir, code.Cluster
		}
		if dir == path.Dir(dir) {
			break
		}
	}
	if reason != "" {
		return private, reason
	}
	info, err := os.Stat(filepath.Join(f.root, name))
	switch {
	case err != nil: // The upload reports the files that it cannot read.
	case info.IsDir() && f.isWeirDirectory(name):
		return name, code.Cluster
	case info.Mode().IsRegular() && f.isCredentialFile(name, info.Size()):
		return name, code.Credential
	}
	return "", ""
}

func (f *privateFinder) isWeirDirectory(dir string) bool {
	isWeir, isKnown := f.isWeir[dir]
	if isKnown {
		return isWeir
	}
	isMissing := func(name string) bool {
		_, err := os.Lstat(filepath.Join(f.root, dir, name))
		return err != nil
	}
	isWeir = slices.ContainsFunc(weirDirectories, func(names []string) bool { return !slices.ContainsFunc(names, isMissing) })
	f.isWeir[dir] = isWeir
	return isWeir
}

// searchedExtensions are those of the files whose content can make them a credential file, besides hidden ones and settings.
// Source code is not among them, because a run cannot do without it.
var searchedExtensions = []string{"", ".pem", ".key", ".json", ".yaml", ".yml", ".txt", ".csv", ".ini", ".cfg", ".conf", ".token", ".secret"}

func (f *privateFinder) isCredentialFile(name string, size int64) bool {
	if credentialPath().MatchString(name) && !templatePath().MatchString(name) {
		return true
	}
	isSettings := settingsPath().MatchString(name)
	isSearched := isSettings || strings.HasPrefix(path.Base(name), ".") || slices.Contains(searchedExtensions, path.Ext(name))
	if !isSearched || size > maxCredentialBytes {
		return false
	}
	content, _ := os.ReadFile(filepath.Join(f.root, name)) // The upload reports the files that it cannot read.
	return credentialContent().Match(content) || (isSettings && credentialSetting().Match(content)) ||
		(tokenPath().MatchString(name) && tokenContent().Match(content))
}

// omitPrivate removes the private paths from the code.
func (d *codeDir) omitPrivate() error {
	finder := newPrivateFinder(d.path)
	if finder.isWeirDirectory(".") {
		return fmt.Errorf("%s is a data directory of Weir, which holds the cluster's secrets and data; move the code to a directory of its own", d.path)
	}
	var credentials []string
	isOmitted := make(map[string]bool)
	d.files = slices.DeleteFunc(d.files, func(name string) bool {
		private, reason := finder.find(name)
		if reason != "" && !isOmitted[private] {
			isOmitted[private] = true
			d.omit(private, reason)
		}
		if reason == code.Credential {
			credentials = append(credentials, filepath.Join(d.path, name))
		}
		return reason != ""
	})
	if len(credentials) > 0 {
		d.warnings = append(d.warnings, fmt.Sprintf("credential files are not uploaded with the code (%s); "+
			"if a step needs a credential, store it with 'weir secret set NAME', and list NAME under the step's 'secrets'", someOf(d.path, credentials)))
	}
	return nil
}

// checkData returns the files that a directory or a glob has selected, without hidden private ones such as .env, which
// hold no data. Any other private file is an error, because a step might miss it.
func checkData(name string, paths []string) (kept []string, err error) {
	if bucket.IsURL(name) || slices.Equal(paths, []string{name}) {
		return paths, nil
	}
	root := name
	for !isDirectory(root) && root != filepath.Dir(root) {
		root = filepath.Dir(root)
	}
	finder := newPrivateFinder(root)
	for _, file := range paths {
		relative := strings.Join(source.Relative(root, file), "/")
		private, reason := finder.find(relative)
		switch {
		case reason == "":
			if err := checkDataSettings(root, relative); err != nil {
				return nil, err
			}
			kept = append(kept, file)
		case private != "." && strings.Contains("/"+private, "/."):
		case reason == code.Cluster:
			return nil, privateError{filepath.Join(root, private), "a data directory of Weir"}
		default:
			return nil, privateError{filepath.Join(root, private), "a credential file"}
		}
	}
	return kept, nil
}

// privateError reports a private path among data files.
type privateError struct{ path, kind string }

func (e privateError) Error() string {
	return fmt.Sprintf("%s is %s, and the whole team could read its upload; move it out of the data, or select a directory without it", e.path, e.kind)
}
