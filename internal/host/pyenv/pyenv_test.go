package pyenv

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/test/python"
)

// project is a directory with a package index, which the machine's variables name as pip would. It has the packages
// low 1.0 and 2.0, and high 1.0, which needs low<2.
type project struct {
	dir, index string
	cache      Cache
	// onDownload, if set, is called before a wheel is served.
	onDownload atomic.Pointer[func()]
}

func newProject(t *testing.T) *project {
	p := &project{dir: t.TempDir()}
	interpreter := python.With(t, "uv")
	for _, name := range []string{"low", "high"} {
		check(t, os.Mkdir(filepath.Join(p.dir, name), 0o755))
	}
	python.Wheel(t, filepath.Join(p.dir, "low"), "low", "1.0")
	python.Wheel(t, filepath.Join(p.dir, "low"), "low", "2.0")
	python.Wheel(t, filepath.Join(p.dir, "high"), "high", "1.0", "low<2")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f := p.onDownload.Load(); f != nil && strings.HasSuffix(r.URL.Path, ".whl") {
			(*f)()
		}
		http.FileServer(http.Dir(p.dir)).ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	p.index = server.URL
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "UV_") || strings.HasPrefix(name, "PIP_") {
			t.Setenv(name, "") // restores it afterward
			check(t, os.Unsetenv(name))
		}
	}
	t.Setenv("PIP_INDEX_URL", p.index)
	t.Setenv("UV_NO_CACHE", "1")
	t.Setenv("UV_NO_CONFIG", "1")
	t.Setenv("UV_PYTHON_DOWNLOADS", "never")
	p.cache = Cache{Dir: filepath.Join(p.dir, "cache"), Interpreter: interpreter, Variables: os.Environ()}
	return p
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (p *project) write(t *testing.T, name, content string) {
	t.Helper()
	check(t, os.WriteFile(filepath.Join(p.dir, name), []byte(content), 0o644))
}

// request resolves an environment.
func (p *project) request(t *testing.T, e *weirv1.PythonEnvironment) Request {
	t.Helper()
	lock, _, err := Resolve(t.Context(), p.cache.Interpreter, p.dir, e)
	check(t, err)
	return Request{Digest: cas.Digest(lock), Fetch: func() ([]byte, error) { return lock, nil }}
}

// evaluate builds an environment, and returns what a program prints in it.
func (p *project) evaluate(t *testing.T, r Request, program string) string {
	t.Helper()
	e, err := p.cache.Open(t.Context(), r)
	check(t, err)
	defer e.Close()
	output, err := exec.Command(e.Python(), "-c", program).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", program, err, output)
	}
	return strings.TrimSpace(string(output))
}

func listOf(requirements ...string) *weirv1.PythonEnvironment {
	return &weirv1.PythonEnvironment{Requirements: requirements}
}

const printLow = "import low; print(low.VERSION)"

func TestPythonEverySourceGivesItsPackages(t *testing.T) {
	p := newProject(t)
	p.write(t, "requirements.txt", "-r base.txt # nested\nweir\n")
	p.write(t, "base.txt", "--no-index\n-f low\n--find-links=high\nhigh\n")
	p.write(t, "pyproject.toml", "[project]\nname = 'own'\nversion = '1'\nrequires-python = '>=3.10'\ndependencies = ['high']\n")
	for _, arguments := range []string{"lock", "export --frozen --no-emit-project -o pylock.toml"} {
		command := exec.Command(p.cache.Interpreter, append([]string{"-m", "uv"}, strings.Fields(arguments)...)...)
		command.Dir, command.Env = p.dir, append(os.Environ(), "UV_INDEX_URL="+p.index, "UV_PYTHON="+p.cache.Interpreter)
		if output, err := command.CombinedOutput(); err != nil {
			t.Fatalf("uv %s: %v\n%s", arguments, err, output)
		}
	}
	for _, file := range []string{"requirements.txt", "pyproject.toml", "uv.lock", "pylock.toml"} {
		if got := p.evaluate(t, p.request(t, &weirv1.PythonEnvironment{File: file}), printLow); got != "1.0" {
			t.Errorf("%s: low %s, want 1.0, which high needs", file, got)
		}
	}
	python.Wheel(t, filepath.Join(p.dir, "high"), "high", "2.0")
	r := p.request(t, listOf("low", "high; sys_platform == 'plan9'"))
	python.Wheel(t, filepath.Join(p.dir, "low"), "low", "3.0")
	if got := p.evaluate(t, r, printLow); got != "2.0" {
		t.Errorf("low %s, want 2.0, which was the newest when the lock was made", got)
	}
	if lock, _ := r.Fetch(); !strings.Contains(string(lock), "plan9") || strings.Contains(string(lock), p.index) {
		t.Errorf("the lock must cover other platforms, and must not name this machine's index:\n%s", lock)
	}
}

func TestPythonListIsRelativeToItsWorkflowFile(t *testing.T) {
	p := newProject(t)
	check(t, os.Mkdir(filepath.Join(p.dir, "nested"), 0o755))
	p.write(t, "base.txt", "low==2.0\n")
	p.write(t, "nested/base.txt", "low==1.0\n")
	lock, _ := p.request(t, &weirv1.PythonEnvironment{Name: "nested/.python-lock-0", Requirements: []string{"-r base.txt"}}).Fetch()
	if !strings.Contains(string(lock), "low==1.0") {
		t.Errorf("want the version of nested/base.txt:\n%s", lock)
	}
}

func TestPythonResolveExplainsMistakes(t *testing.T) {
	p := newProject(t)
	p.write(t, "editable.txt", "-e .\n")
	for want, e := range map[string]*weirv1.PythonEnvironment{
		"your requirements are unsatisfiable":          listOf("high==1.0", "low>=2"),
		"requirement in the list":                      listOf("low=1.0"),
		"-e .: local and editable packages":            {File: "editable.txt"},
		"missing.txt: No such file or directory; the ": {File: "missing.txt"},
	} {
		if _, _, err := Resolve(t.Context(), p.cache.Interpreter, p.dir, e); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: error %v, want %q", e, err, want)
		}
	}
}

func TestPythonLockCoversOnlyItsVersion(t *testing.T) {
	p := newProject(t)
	t.Setenv("UV_NO_CONFIG", "0")
	t.Setenv("XDG_CONFIG_HOME", p.dir)
	python.Wheel(t, filepath.Join(p.dir, "high"), "high", "2.0", "low>=2; python_version >= '3.12'")
	p.write(t, "pyproject.toml", "[project]\nname = 'own'\nversion = '1'\ndependencies = ['high==2.0', 'low==1.0']\n")
	for _, e := range []*weirv1.PythonEnvironment{listOf("high==2.0", "low==1.0"), {File: "pyproject.toml"}} {
		for version, isValid := range map[string]bool{"3.11": true, "3.11.4": true, "3.12": false} {
			e.Version = version
			if _, _, err := Resolve(t.Context(), p.cache.Interpreter, p.dir, e); (err == nil) != isValid {
				t.Errorf("%v: error %v", e, err)
			}
		}
	}
}

// The reference is uv itself, run in the same folder.
func TestPythonSettingsOfUVApply(t *testing.T) {
	p := newProject(t)
	t.Setenv("UV_NO_CONFIG", "0")
	t.Setenv("XDG_CONFIG_HOME", p.dir)
	check(t, os.Mkdir(filepath.Join(p.dir, "nested"), 0o755))
	p.write(t, "nested/requirements.txt", "low\n")
	const project = "[project]\nname = 'own'\nversion = '1'\ndependencies = ['low']\n[tool.uv]\n"
	for setting, want := range map[string]string{
		"constraint-dependencies = ['low<2']":  "1.0",
		"override-dependencies = ['low==1.0']": "1.0",
		"resolution = 'lowest'":                "1.0",
		"constraint-dependencies = ['low>2']":  "",
		"exclude-newer = '2001-01-01'":         "",
	} {
		p.write(t, "pyproject.toml", project+setting)
		for _, file := range []string{"pyproject.toml", "nested/requirements.txt"} {
			command := exec.Command(p.cache.Interpreter, "-m", "uv", "pip", "compile", filepath.Base(file), "--index-url", p.index)
			command.Dir = filepath.Join(p.dir, filepath.Dir(file))
			if pins, err := command.Output(); (err != nil) != (want == "") || (want != "" && !strings.Contains(string(pins), "low=="+want)) {
				t.Fatalf("%s: uv gives %s and error %v", setting, pins, err)
			}
			lock, _, err := Resolve(t.Context(), p.cache.Interpreter, p.dir, &weirv1.PythonEnvironment{File: file})
			if (err != nil) != (want == "") || !strings.Contains(string(lock), want) || strings.Contains(string(lock), "2.0") {
				t.Errorf("%s in %s: want low %q, got error %v and\n%s", setting, file, want, err, lock)
			}
		}
	}

	// Settings do not make a lock cover later versions of Python, for which these requirements conflict.
	python.Wheel(t, filepath.Join(p.dir, "high"), "high", "2.0", "low>=2; python_version >= '3.12'")
	p.write(t, "pyproject.toml", project+"constraint-dependencies = ['low<2']")
	lock, _ := p.request(t, &weirv1.PythonEnvironment{Requirements: []string{"high==2.0", "low"}, Version: "3.11"}).Fetch()
	if !strings.Contains(string(lock), "low==1.0") {
		t.Errorf("want low 1.0:\n%s", lock)
	}
}

func TestPythonLocalWheelIsInTheLock(t *testing.T) {
	p := newProject(t)
	const wheel = "my wheels/own-7.0-py3-none-any.whl"
	check(t, os.Mkdir(filepath.Join(p.dir, "my wheels"), 0o755))
	python.Wheel(t, filepath.Join(p.dir, "my wheels"), "own", "7.0", "low<2")
	p.write(t, "pyproject.toml", "[project]\nname = 'a'\nversion = '1'\ndependencies = ['own']\n[tool.uv.sources]\nown = {path = '"+wheel+"'}\n")
	lock := exec.Command(p.cache.Interpreter, "-m", "uv", "lock", "--index-url", p.index, "--python", p.cache.Interpreter)
	lock.Dir = p.dir
	check(t, lock.Run())
	requests := []Request{
		p.request(t, &weirv1.PythonEnvironment{File: "uv.lock"}),
		p.request(t, listOf("./"+wheel)),
		p.request(t, listOf("own @ file://"+strings.ReplaceAll(filepath.Join(p.dir, wheel), " ", "%20"))),
		p.request(t, &weirv1.PythonEnvironment{File: "pyproject.toml"}),
	}
	check(t, os.Remove(filepath.Join(p.dir, wheel)))
	for i, r := range requests {
		if got := p.evaluate(t, r, "import own, low; print(own.VERSION, low.VERSION)"); got != "7.0 1.0" {
			t.Errorf("request %d: versions %s", i, got)
		}
	}
}

func TestPythonStaleLockIsReported(t *testing.T) {
	p := newProject(t)
	const project = "[project]\nname = 'own'\nversion = '1'\nrequires-python = '>=3.10'\ndependencies = ['low==%s']\n"
	t.Setenv("PATH", filepath.Dir(p.cache.Interpreter)+":"+os.Getenv("PATH"))
	p.write(t, "pyproject.toml", fmt.Sprintf(project, "1.0"))
	command := exec.Command(p.cache.Interpreter, "-m", "uv", "lock", "--index-url", p.index)
	command.Dir = p.dir
	check(t, command.Run())
	for version, want := range map[string]int{"1.0": 0, "2.0": 1} {
		p.write(t, "pyproject.toml", fmt.Sprintf(project, version))
		_, warnings, err := Resolve(t.Context(), p.cache.Interpreter, p.dir, &weirv1.PythonEnvironment{File: "uv.lock"})
		if err != nil || len(warnings) != want {
			t.Errorf("low==%s: warnings %q and error %v, want %d warnings", version, warnings, err, want)
		}
	}
}

func TestPythonCachesOfOneUserShareDownloads(t *testing.T) {
	p := newProject(t)
	r := p.request(t, listOf("low"))
	p.cache.Variables = WithUserDownloads(append(p.cache.Variables, "UV_NO_CACHE=0", "XDG_CACHE_HOME="+p.dir))
	p.evaluate(t, r, printLow)
	if wheels, _ := filepath.Glob(filepath.Join(p.dir, "uv", "wheels-*")); len(wheels) == 0 {
		t.Error("the build did not use the user's cache")
	}
	if own := []string{"HOME=" + p.dir, "UV_CACHE_DIR=/own"}; !slices.Equal(WithUserDownloads(own), own) {
		t.Error("the user's own setting was replaced")
	}
}

func TestPythonCredentialsStayOutOfLocksAndLogs(t *testing.T) {
	p := newProject(t)
	private := edit.First(p.index, "://", "://hunter2:hunter2@")
	p.write(t, "requirements.txt", "-i "+private+"\nhigh @ "+private+"/high/high-1.0-py3-none-any.whl\n")
	lock, warnings, err := Resolve(t.Context(), p.cache.Interpreter, p.dir, &weirv1.PythonEnvironment{File: "requirements.txt"})
	check(t, err)
	if strings.Contains(string(lock), "hunter2") || !strings.Contains(string(lock), "--index-url "+p.index) || len(warnings) != 1 {
		t.Errorf("want the index without its credentials, and a warning; got %q and\n%s", warnings, lock)
	}
	var log strings.Builder
	r := p.request(t, listOf("low"))
	r.Output, p.cache.Variables = &log, append(p.cache.Variables, "PIP_INDEX_URL="+private)
	python.Wheel(t, filepath.Join(p.dir, "low"), "low", "2.0", "high; sys_platform == 'plan9'") // replaces the locked file
	if _, err := p.cache.Open(t.Context(), r); err == nil || !strings.Contains(err.Error(), "Hash mismatch") || strings.Contains(fmt.Sprint(err, &log), "hunter2") {
		t.Errorf("want a hash mismatch without credentials, got %v and\n%s", err, &log)
	}
}

func TestPythonPreinstalledPackagesComeFromTheNode(t *testing.T) {
	p := newProject(t)
	node, err := p.cache.Open(t.Context(), p.request(t, listOf("low")))
	check(t, err)
	defer node.Close()
	r := p.request(t, &weirv1.PythonEnvironment{Requirements: []string{"high"}, Preinstalled: []string{"low"}})
	if _, err := p.cache.Open(t.Context(), r); err == nil || !strings.Contains(err.Error(), "low is not installed") {
		t.Errorf("on a node without the package: error %v", err)
	}
	p.cache.Variables = append(p.cache.Variables, "PATH=") // uv is found neither here nor beside the next interpreter.
	own := p.cache.Interpreter
	p.cache.Interpreter = node.Python()
	if _, err := p.cache.Open(t.Context(), r); err == nil || !strings.Contains(err.Error(), "-m pip install uv") {
		t.Errorf("on a node without uv: error %v", err)
	}
	p.cache.Variables = append(p.cache.Variables, "PATH="+filepath.Dir(own))
	if got := p.evaluate(t, r, "import high; "+printLow); got != "2.0" {
		t.Errorf("low %s, want the node's 2.0", got)
	}
}

func TestPythonCallersShareOneCompleteBuild(t *testing.T) {
	p := newProject(t)
	r := p.request(t, listOf("low"))
	var builds atomic.Int32
	fetch := r.Fetch
	r.Fetch = func() ([]byte, error) { builds.Add(1); return fetch() }

	ctx, cancel := context.WithCancel(t.Context())
	interrupt := func() { cancel() } // The interpreter exists by then, but the package does not.
	p.onDownload.Store(&interrupt)
	if _, err := p.cache.Open(ctx, r); !errors.Is(err, context.Canceled) {
		t.Fatalf("interrupted build: error %v", err)
	}
	// A process that is killed leaves its files behind.
	bin := filepath.Join(p.cache.Dir, p.cache.key(r), "files", "venv", "bin")
	check(t, errors.Join(os.MkdirAll(bin, 0o700), os.Symlink(p.cache.Interpreter, filepath.Join(bin, "python"))))

	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			e, err := p.cache.Open(t.Context(), r)
			if err == nil {
				err = errors.Join(exec.Command(e.Python(), "-c", "import low").Run(), e.Close())
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	callers.Wait()
	p.evaluate(t, r, printLow)
	if builds.Load() != 2 {
		t.Errorf("%d builds, want the interrupted one and one more", builds.Load())
	}
}

func TestPythonUserCannotChangeAnEnvironment(t *testing.T) {
	p := newProject(t)
	if !uid.CanSwitch() || !uid.IsPublic(p.cache.Interpreter) {
		t.Skip("needs root, and an interpreter that all users can run")
	}
	check(t, errors.Join(os.Chmod(p.dir, 0o755), os.Chmod(filepath.Dir(p.dir), 0o755)))
	r := p.request(t, listOf("low"))
	r.User = &uid.User{ID: uid.DefaultRange.Last, Home: p.dir}
	var venvs []Venv
	for _, r.Owner = range []string{"red", "blue", "red"} {
		e, err := p.cache.Open(t.Context(), r)
		check(t, errors.Join(err, e.Close()))
		venvs = append(venvs, e.Venv)
	}
	if venvs[0] == venvs[1] || venvs[0] != venvs[2] {
		t.Errorf("environments of red, blue and red: %q", venvs)
	}
	command := exec.Command(venvs[0].Python(), "-c", "import low; print(low.VERSION); open(low.__file__, 'a')")
	command.SysProcAttr = r.User.Attributes(nil)
	if output, _ := command.CombinedOutput(); !strings.Contains(string(output), "2.0\n") || !strings.Contains(string(output), "PermissionError") {
		t.Errorf("want the user to read the package, but not to write it:\n%s", output)
	}
	if err := r.User.Do(func() error { return os.Rename(string(venvs[0]), string(venvs[0])+"2") }); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("move the environment: error %v", err)
	}
}

func TestEvictKeepsRecentAndOpenEnvironments(t *testing.T) {
	c, now := Cache{Dir: t.TempDir()}, time.Now()
	add := func(name string, idle time.Duration) *os.File {
		use, err := useEntry(filepath.Join(c.Dir, name))
		ready := filepath.Join(c.Dir, name, "ready")
		if idle > 0 {
			err = errors.Join(err, os.WriteFile(ready, nil, 0o600), os.Chtimes(ready, now, now.Add(-idle)))
		}
		check(t, err)
		return use
	}
	remaining := func() (names []string) {
		c.Evict(now)
		entries, err := os.ReadDir(c.Dir)
		check(t, err)
		for _, entry := range entries {
			names = append(names, entry.Name())
		}
		return names
	}
	defer add("building", 0).Close()
	defer add("open", 2*maxIdle).Close()
	check(t, errors.Join(add("abandoned", 0).Close(), add("old", 2*maxIdle).Close(), add("recent", time.Hour).Close(), add(downloads, 0).Close()))
	if got, want := remaining(), []string{"building", "open", "recent"}; !slices.Equal(got, want) {
		t.Errorf("entries %q, want %q", got, want)
	}
	for i := range maxEntries {
		check(t, add(fmt.Sprint(i), time.Minute).Close())
	}
	if got := remaining(); len(got) != maxEntries+2 || slices.Contains(got, "recent") {
		t.Errorf("entries %q, want the %d newest and the two in use", got, maxEntries)
	}
}

func TestBuildsSeeNoCredentialsOfTheCluster(t *testing.T) {
	for variable, want := range map[string]bool{
		"UV_INDEX=x": true, "PIP_INDEX_URL=x": true, "SSL_CERT_FILE=x": true, "https_proxy=x": true,
		"AWS_SECRET_ACCESS_KEY=x": false, "WEIR_TASK_TOKEN=x": false, "WEIR_SECRET_UV_INDEX=x": false, "WEIR_SECRET_MY_PROXY=x": false,
	} {
		if isBuildVariable(variable) != want {
			t.Errorf("%s: passed to a build: %t, want %t", variable, !want, want)
		}
	}
}
