//go:build clouds

package e2e

import (
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
)

// emulator is a running server of one cloud, with the empty bucket bucketName.
type emulator struct {
	scheme, query string
	// environment selects the server and holds made-up credentials. It is also set in this process.
	environment []string
}

func (e emulator) keyURL(key string) string {
	return e.scheme + "://" + bucketName + "/" + key + e.query
}

var emulators = []struct {
	name  string
	start func(t *testing.T) emulator
}{
	{"S3", func(t *testing.T) emulator {
		options := url.Values{"endpoint": {"http://" + startS3(t)}, "use_path_style": {"true"}, "region": {"us-east-1"}}
		return emulator{"s3", "?" + options.Encode(), s3Environment}
	}},
	{"Google", startFakeGCS},
	{"Azure", startAzurite},
}

// cachedProgram returns the path of a file in a directory of the user's cache. If it is missing, install fills the directory.
func cachedProgram(t *testing.T, name, file string, install func(dir string) *exec.Cmd) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(cache, "weir", name)
	if _, err := os.Stat(filepath.Join(dir, file)); err != nil {
		if output, err := install(dir).CombinedOutput(); err != nil {
			t.Fatalf("install %s: %v\n%s", name, err, output)
		}
	}
	return filepath.Join(dir, file)
}

func exportVariables(t *testing.T, variables ...string) []string {
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	return variables
}

func startFakeGCS(t *testing.T) emulator {
	const version = "v1.56.1"
	program := cachedProgram(t, "fake-gcs-server-"+version, "fake-gcs-server", func(dir string) *exec.Cmd {
		install := exec.Command("go", "install", "github.com/fsouza/fake-gcs-server@"+version)
		install.Env = append(os.Environ(), "GOBIN="+dir, "CGO_ENABLED=0")
		return install
	})
	seed := t.TempDir()
	if err := os.Mkdir(filepath.Join(seed, bucketName), 0o700); err != nil {
		t.Fatal(err)
	}
	address := startOnFreePort(t, func(address string) *exec.Cmd {
		host, port, _ := net.SplitHostPort(address) // The address is valid.
		server := exec.Command(program, "-scheme", "http", "-host", host, "-port", port, "-public-host", address,
			"-external-url", "http://"+address, "-backend", "memory", "-data", seed, "-log-level", "error")
		server.Env = []string{"HOME=" + seed, "GCE_METADATA_HOST=" + address}
		return server
	})
	return emulator{scheme: "gs", environment: exportVariables(t, "STORAGE_EMULATOR_HOST="+address)}
}

func startAzurite(t *testing.T) emulator {
	const version, account, key = "3.37.0", "madeup", "bWFkZS11cA=="
	program := cachedProgram(t, "azurite-"+version, "node_modules/.bin/azurite-blob", func(dir string) *exec.Cmd {
		return exec.Command("npm", "install", "--prefix", dir, "--no-audit", "--no-fund", "--ignore-scripts", "azurite@"+version)
	})
	dir := t.TempDir()
	address := startOnFreePort(t, func(address string) *exec.Cmd {
		host, port, _ := net.SplitHostPort(address) // The address is valid.
		server := exec.Command(program, "--blobHost", host, "--blobPort", port, "--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck", "--silent")
		server.Dir, server.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "AZURITE_ACCOUNTS=" + account + ":" + key}
		return server
	})
	connection := "AccountName=" + account + ";AccountKey=" + key + ";BlobEndpoint=http://" + address + "/" + account
	client, err := container.NewClientFromConnectionString(connection, bucketName, nil)
	if err == nil {
		_, err = client.Create(t.Context(), nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	return emulator{scheme: "azblob", environment: exportVariables(t, "AZURE_STORAGE_CONNECTION_STRING="+connection)}
}
