//go:build linux

package hosts

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// s3ServerDir is the cache directory of the S3 server, which package e2e shares.
const s3ServerDir = "versitygw-v1.8.0"

// s3Credentials are the environment variables that grant access to the bucket.
var s3Credentials = []string{"AWS_ACCESS_KEY_ID=weir", "AWS_SECRET_ACCESS_KEY=0123456789"}

// startBucket starts an S3 server on a new machine with the given host number, and returns the bucket's URL.
func (l *lan) startBucket(number int) string {
	l.t.Helper()
	m := l.addMachine("store", number)
	program := findS3Server(l.t)
	for _, dir := range []string{"metadata", "buckets/weir"} {
		if err := os.MkdirAll(filepath.Join(m.home, dir), 0o700); err != nil {
			l.t.Fatal(err)
		}
	}
	m.environment = []string{"ROOT_ACCESS_KEY=weir", "ROOT_SECRET_KEY=0123456789"}
	address := m.address + ":9000"
	server := m.command(context.Background(), program, "--port", address, "--quiet", "posix", "--sidecar", filepath.Join(m.home, "metadata"), filepath.Join(m.home, "buckets"))
	if err := server.Start(); err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait() // The error only reports the kill.
	})
	await(l.t, "the store", nil, func() bool {
		return m.command(l.t.Context(), "bash", "-c", ": > /dev/tcp/"+m.address+"/9000").Run() == nil
	})
	return "s3://weir?endpoint=http://" + address + "&use_path_style=true&region=us-east-1"
}

func findS3Server(t *testing.T) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Skip("SKIPPED: ", err)
	}
	dir := filepath.Join(cache, "weir", s3ServerDir)
	program := filepath.Join(dir, "versitygw")
	if _, err := os.Stat(program); err == nil {
		return program
	}
	if os.Getenv("WEIR_SOAK") == "" {
		t.Skip("SKIPPED: there is no S3 server yet; 'make soak' builds one, which takes a minute")
	}
	build := exec.Command("go", "install", "github.com/versity/versitygw/cmd/versitygw@v1.8.0")
	build.Env = append(os.Environ(), "GOBIN="+dir, "CGO_ENABLED=0")
	if output, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build an S3 server: %v\n%s", err, output)
	}
	return program
}
