package systemd

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/release"
)

// TestGuestBuilds fills the caches for the other tests.
func TestGuestBuilds(t *testing.T) {
	guestImage(t)
	previousPackages(t)
}

func TestUpgradeAndRestarts(t *testing.T) {
	g := startGuest(t, guestImage(t))
	g.put(debIn(t, previousPackages(t)), "/srv/")
	g.stages("root", "install_deb", "start_services", "deploy")
	g.put(debIn(t, currentPackages(t)), "/srv/")
	g.stages("root", "upgrade", "restart_units_during_a_step")
}

func TestPowerCutAndPurge(t *testing.T) {
	g := startGuest(t, guestImage(t))
	g.put(debIn(t, currentPackages(t)), "/srv/")
	g.stages("root", "install_deb", "start_services", "deploy", "restart_units_during_a_step", "write_before_power_cut")
	g.cutPower()
	g.boot()
	g.stages("root", "read_after_power_cut", "purge")
}

func TestLimitsAndTheRPM(t *testing.T) {
	g := startGuest(t, guestImage(t))
	g.put(currentPackages(t), "/srv/packages")
	g.stages("root", "install_rpm", "start_services", "deploy", "read_limits", "use_tokens_and_teams", "leak_threads")
	g.stages("member", "follow_the_advice_on_cgroups")
	g.stages("root", "reinstall_and_erase_rpm")
}

func guestImage(t *testing.T) string {
	t.Helper()
	soak.Only(t)
	if os.Geteuid() != 0 || runtime.GOARCH != "amd64" || os.Getenv("WEIR_TEST_BINARY") == "" {
		t.Skip("SKIPPED: needs root, amd64 and WEIR_TEST_BINARY")
	}
	for _, program := range []string{"qemu-system-x86_64", "mmdebstrap", "mke2fs", "ssh"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("SKIPPED: install qemu-system-x86, mmdebstrap, e2fsprogs and openssh-client: ", err)
		}
	}
	script, err := os.ReadFile("build-image")
	if err != nil {
		t.Fatal(err)
	}
	return cached(t, fmt.Sprintf("image-%.6x", sha256.Sum256(script)), func(dir string) { run(t, "./build-image", dir) })
}

func previousPackages(t *testing.T) string {
	t.Helper()
	return cached(t, "packages-"+release.Latest(), func(dir string) {
		run(t, "./build-packages", dir, release.Build(t, release.Latest()), release.Latest())
	})
}

func currentPackages(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	run(t, "./build-packages", dir, os.Getenv("WEIR_TEST_BINARY"))
	return dir
}

func debIn(t *testing.T, dir string) string {
	t.Helper()
	debs, err := filepath.Glob(filepath.Join(dir, "*.deb"))
	if err != nil || len(debs) != 1 {
		t.Fatalf("packages in %s: %v, %v", dir, debs, err)
	}
	return debs[0]
}

// cached returns a directory in the user's cache, and calls build to create it if it is missing.
func cached(t *testing.T, name string, build func(dir string)) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(cache, "weir", "systemd", name)
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	run(t, "rm", "-rf", "--one-file-system", dir+".new") // An interrupted build can leave mounts.
	build(dir + ".new")
	if err := os.Rename(dir+".new", dir); err != nil {
		t.Fatal(err)
	}
	return dir
}
