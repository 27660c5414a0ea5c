package systemd

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/wait"
)

// guest is a virtual machine under software emulation, with its own copy of an image's disk.
type guest struct {
	t          *testing.T
	image, dir string
	port       string // of SSH, on the host's loopback address
	qemu       *exec.Cmd
}

func run(t *testing.T, name string, arguments ...string) {
	t.Helper()
	if output, err := exec.CommandContext(t.Context(), name, arguments...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", name, err, output)
	}
}

// startGuest boots an image, and copies the stages and the manual to /srv.
func startGuest(t *testing.T, image string) *guest {
	t.Helper()
	g := &guest{t: t, image: image, dir: t.TempDir()}
	run(t, "cp", "--sparse=always", filepath.Join(image, "disk"), g.dir)
	g.boot()
	g.put("testdata", "/srv/test")
	g.put("../../docs/operations", "/srv/manual")
	return g
}

// boot starts the machine and waits until it accepts a login.
func (g *guest) boot() {
	g.t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		g.t.Fatal(err)
	}
	g.port = strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)
	_ = listener.Close() // Only the port is needed.
	console := filepath.Join(g.dir, "console")
	g.qemu = exec.Command("qemu-system-x86_64", "-accel", "tcg", "-cpu", "Nehalem,+rdrand", "-m", "4G", "-nodefaults", "-display", "none",
		// The guest's clock counts instructions, so that Weir's timeouts hold however slow the host is.
		"-icount", "shift=1",
		"-kernel", filepath.Join(g.image, "kernel"), "-initrd", filepath.Join(g.image, "initrd"), "-serial", "file:"+console,
		"-append", "root=/dev/vda rw console=ttyS0 quiet mitigations=off norandmaps nokaslr cryptomgr.notests init_on_alloc=0 audit=0",
		"-drive", "file="+filepath.Join(g.dir, "disk")+",format=raw,if=virtio,cache=unsafe",
		"-nic", "user,model=virtio-net-pci,restrict=on,hostfwd=tcp:127.0.0.1:"+g.port+"-:22")
	g.qemu.Stderr = os.Stderr
	g.qemu.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := g.qemu.Start(); err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(g.cutPower)
	ctx, cancel := context.WithTimeout(g.t.Context(), hang.Timeout)
	defer cancel()
	for exec.CommandContext(ctx, "ssh", g.sshArguments("-o", "ConnectTimeout=10", "root@127.0.0.1", "true")...).Run() != nil {
		if !wait.Sleep(ctx, time.Second) {
			output, _ := os.ReadFile(console) // It is missing if QEMU failed.
			g.t.Fatalf("the guest did not boot:\n%s", output)
		}
	}
}

// cutPower stops the machine at once. It loses whatever its kernel has not written to the disk.
func (g *guest) cutPower() {
	_ = g.qemu.Process.Kill() // fails only if it has exited
	_ = g.qemu.Wait()         // reports the kill
}

func (g *guest) sshArguments(more ...string) []string {
	options := strings.Fields("-F /dev/null -o BatchMode=yes -o IdentitiesOnly=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o LogLevel=error")
	return slices.Concat(options, []string{"-i", filepath.Join(g.image, "key"), "-o", "Port=" + g.port}, more)
}

func (g *guest) put(source, target string) {
	g.t.Helper()
	run(g.t, "scp", g.sshArguments("-qr", source, "root@127.0.0.1:"+target)...)
}

// stages runs functions of testdata/stages.sh, each in a login session of the user.
func (g *guest) stages(user string, names ...string) {
	g.t.Helper()
	for _, name := range names {
		start := time.Now()
		output, err := exec.CommandContext(g.t.Context(), "ssh", g.sshArguments(user+"@127.0.0.1", "bash", "/srv/test/stages.sh", name)...).CombinedOutput()
		g.t.Logf("%s took %v\n%s", name, time.Since(start).Round(time.Second), output)
		if err != nil {
			g.t.Fatalf("%s: %v", name, err)
		}
	}
}
