package cli

import (
	"crypto/x509"
	"io"
	"os"
	"runtime"
	"strings"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// linuxRootFiles are the bundles of the most common distributions, in the order in which crypto/x509 tries them.
var linuxRootFiles = []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"}

// trustBundledRoots makes Mozilla's root certificates the fallback for systems that have none, such as scratch
// container images. Importing x509roots/fallback would parse them at every start, which takes milliseconds.
func trustBundledRoots() {
	if runtime.GOOS == "linux" && usesSystemRoots(linuxRootFiles) {
		return
	}
	pool := x509.NewCertPool()
	for root := range bundle.Roots() {
		if certificate, err := x509.ParseCertificate(root.Certificate); err == nil {
			pool.AddCertWithConstraint(certificate, root.Constraint)
		}
	}
	x509.SetFallbackRoots(pool)
}

// usesSystemRoots reports whether crypto/x509 is certain to ignore fallback roots, because the first of the files that
// it can read has a certificate. A false result is always safe, because crypto/x509 then decides.
func usesSystemRoots(files []string) bool {
	if strings.Contains(os.Getenv("GODEBUG"), "x509usefallbackroots") {
		return false
	}
	if path := os.Getenv("SSL_CERT_FILE"); path != "" {
		files = []string{path}
	}
	for _, path := range files {
		if info, err := os.Stat(path); err == nil {
			return info.Mode().IsRegular() && startsWithCertificate(path) // Reading a pipe would consume its content.
		}
	}
	return false
}

// startsWithCertificate reports whether the beginning of a file has a valid PEM certificate.
func startsWithCertificate(path string) bool {
	const headBytes = 4 << 10 // enough for one certificate and a comment
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close()
	head, err := io.ReadAll(io.LimitReader(file, headBytes))
	return err == nil && x509.NewCertPool().AppendCertsFromPEM(head)
}
