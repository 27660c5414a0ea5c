package daemon

import (
	"crypto/tls"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weir-ml/weir/agent"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/pki"
)

// gatewayFlags are the flags of 'weir agent' that describe how clients reach the node's gateway.
type gatewayFlags struct {
	url, certificate, key string
	hostnames             []string
}

func (f *gatewayFlags) register(flags *pflag.FlagSet) {
	flags.StringVar(&f.url, "serve-url", "", "URL at which clients reach the gateway, such as that of a load balancer; "+
		"it is shown as the endpoint of deployments, and its host is added to the gateway's certificate")
	flags.StringSliceVar(&f.hostnames, "hostnames", nil, "comma-separated additional host names and IP addresses for the gateway's certificate")
	flags.StringVar(&f.certificate, "certificate", "",
		"file with a TLS certificate chain that the gateway presents for the host names in it; reloaded when it changes")
	flags.StringVar(&f.key, "key", "", "file with the private key for --certificate")
}

// apply validates the flags and copies them to cfg. It returns the names to add to the node's certificate.
func (f *gatewayFlags) apply(cfg *agent.Config) (hostnames []string, err error) {
	for _, name := range f.hostnames {
		if !pki.IsHost(name) {
			return nil, exitcode.Usagef("--hostnames: %q is not a host name or IP address; omit any scheme, port and wildcard", name)
		}
	}
	var public tls.Certificate
	if (f.certificate == "") != (f.key == "") {
		return nil, exitcode.Usagef("--certificate and --key: one is missing; set both")
	} else if f.certificate != "" {
		if public, err = tls.LoadX509KeyPair(f.certificate, f.key); err != nil {
			return nil, exitcode.Usagef("--certificate: %w", err)
		}
		if cfg.PublicCertificate, err = filepath.Abs(f.certificate); err != nil {
			return nil, err
		}
		if cfg.PublicKey, err = filepath.Abs(f.key); err != nil {
			return nil, err
		}
	}
	if f.url == "" {
		return f.hostnames, nil
	}
	cfg.ServeURL = strings.TrimSuffix(f.url, "/")
	u, err := url.Parse(cfg.ServeURL)
	if err != nil || (cfg.ServeURL != "https://"+u.Host && cfg.ServeURL != "http://"+u.Host) || !pki.IsHost(u.Hostname()) || !hasValidPort(u) {
		return nil, exitcode.Usagef("--serve-url: %q is invalid; use a scheme, a host and an optional port, as in https://predict.example.com:8000", f.url)
	}
	// A client that connects by IP address sends no server name, so it always gets the node's certificate.
	if host := u.Hostname(); public.Leaf == nil || net.ParseIP(host) != nil || public.Leaf.VerifyHostname(host) != nil {
		return append(slices.Clone(f.hostnames), host), nil
	}
	return f.hostnames, nil
}

func hasValidPort(u *url.URL) bool {
	port, err := strconv.ParseUint(u.Port(), 10, 16)
	return u.Port() == "" || (err == nil && port > 0)
}
