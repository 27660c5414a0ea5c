package cli

import (
	"crypto/x509"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// trustBundledRoots lets HTTPS trust Mozilla's authorities where the system has no list of its own, as in a container image without files.
// Package fallback would do the same in every start of the program. Slurm's commands start often, and have no use for it.
func trustBundledRoots() {
	pool := x509.NewCertPool()
	for root := range bundle.Roots() {
		if certificate, err := x509.ParseCertificate(root.Certificate); err == nil {
			pool.AddCertWithConstraint(certificate, root.Constraint)
		}
	}
	x509.SetFallbackRoots(pool)
}
